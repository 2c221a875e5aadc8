//! Frames, and the primitive types of Jute, which is ZooKeeper's serialisation format.

use crate::DecodeError;

/// The size of the length that precedes each frame.
pub const LENGTH_BYTES: usize = 4;

/// The length of a null buffer, string or list.
const NULL: i32 = -1;

/// The opcode of a failed operation of a multi, and of the header that ends a multi.
pub(crate) const NO_OPERATION: i32 = -1;

/// Returns the length that the frame at the start of `input` announces, which excludes [`LENGTH_BYTES`].
/// Returns `None` if the length itself is incomplete. The rest of the frame need not have arrived.
#[inline]
pub fn frame_length(input: &[u8], max_bytes: usize) -> Result<Option<usize>, DecodeError> {
    let Some(length) = input.first_chunk().copied().map(i32::from_be_bytes) else {
        return Ok(None);
    };
    match usize::try_from(length) {
        Ok(length) if length <= max_bytes => Ok(Some(length)),
        _ => Err(DecodeError::FrameLength { length, max_bytes }),
    }
}

/// The unread part of a frame.
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_be_bytes)
    }

    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        self.array().map(|[byte]| byte != 0)
    }

    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        self.length()?
            .map(|length| self.0.split_off(..length).ok_or(DecodeError::Truncated))
            .transpose()
    }

    /// Reads null as the empty string, because kazoo sends empty strings as null.
    pub fn string(&mut self) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.buffer()?.unwrap_or_default()).map_err(|_| DecodeError::NotUtf8)
    }

    pub fn strings(&mut self) -> Result<Vec<&'a str>, DecodeError> {
        self.list(Self::string)
    }

    /// Reads null as the empty list.
    pub fn list<T>(
        &mut self,
        element: fn(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        // The peer chooses the count, so it must not determine the capacity.
        let mut elements = Vec::new();
        for _ in 0..self.length()?.unwrap_or(0) {
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    /// Reads the operations or the results of a multi. `element` receives the opcode of each, and returns
    /// `None` if a multi cannot contain that opcode.
    pub fn multi<T>(
        &mut self,
        element: fn(i32, &mut Self) -> Result<Option<T>, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let mut elements = Vec::new();
        loop {
            let (opcode, done, _error) = (self.i32()?, self.bool()?, self.i32()?);
            if done {
                return Ok(elements);
            }
            elements.push(element(opcode, self)?.ok_or(DecodeError::Invalid {
                field: "operation of this multi",
                value: opcode,
            })?);
        }
    }

    /// Reads a number and converts it to a variant of the enumeration that `field` describes.
    pub fn variant<T>(
        &mut self,
        field: &'static str,
        convert: fn(i32) -> Option<T>,
    ) -> Result<T, DecodeError> {
        let value = self.i32()?;
        convert(value).ok_or(DecodeError::Invalid { field, value })
    }

    fn length(&mut self) -> Result<Option<usize>, DecodeError> {
        match self.i32()? {
            NULL => Ok(None),
            value => usize::try_from(value)
                .map(Some)
                .map_err(|_| DecodeError::Invalid {
                    field: "length",
                    value,
                }),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(*bytes)
    }
}

/// Appends one frame to a buffer, and fills in the frame's length when it is dropped.
pub(crate) struct Writer<'a> {
    output: &'a mut Vec<u8>,
    start: usize,
}

impl<'a> Writer<'a> {
    pub fn frame(output: &'a mut Vec<u8>) -> Self {
        let start = output.len();
        output.extend_from_slice(&[0; LENGTH_BYTES]);
        Self { output, start }
    }

    pub fn i32(&mut self, value: i32) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i64(&mut self, value: i64) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.raw(&[value.into()])
    }

    pub fn buffer(&mut self, value: Option<&[u8]>) -> &mut Self {
        match value {
            Some(bytes) => self.i32(wire_length(bytes.len())).raw(bytes),
            None => self.i32(NULL),
        }
    }

    pub fn string(&mut self, value: &str) -> &mut Self {
        self.buffer(Some(value.as_bytes()))
    }

    pub fn strings(&mut self, values: &[&str]) -> &mut Self {
        self.list(values, |writer, value| writer.string(value))
    }

    pub fn list<T>(
        &mut self,
        values: &[T],
        element: for<'w> fn(&'w mut Self, &T) -> &'w mut Self,
    ) -> &mut Self {
        values.iter().fold(self.i32(wire_length(values.len())), element)
    }

    /// Writes the operations or the results of a multi. `element` starts each with [`Self::multi_header`].
    pub fn multi<T>(
        &mut self,
        values: &[T],
        element: for<'w> fn(&'w mut Self, &T) -> &'w mut Self,
    ) -> &mut Self {
        values
            .iter()
            .fold(self, element)
            .i32(NO_OPERATION)
            .bool(true)
            .i32(-1)
    }

    pub fn multi_header(&mut self, opcode: i32, error: i32) -> &mut Self {
        self.i32(opcode).bool(false).i32(error)
    }

    fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.output.extend_from_slice(bytes);
        self
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        let (length, body) = self.output[self.start..].split_at_mut(LENGTH_BYTES);
        length.copy_from_slice(&wire_length(body.len()).to_be_bytes());
    }
}

/// A length that does not fit becomes a negative number, which every peer refuses.
fn wire_length(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MIN)
}
