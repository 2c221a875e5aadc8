//! Serves the files that a browser loads for the console: its HTML, script, styles and icon.
//!
//! `make console` builds and compresses them, and they are then compiled into the program. While the page is being
//! developed, a folder can replace them.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cfgstore_gateway::response;
use flate2::read::GzDecoder;
use http_body_util::Full;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use tonic::body::Body;

/// Names a folder that replaces the embedded files. It is read for each request.
const FOLDER_VARIABLE: &str = "CFGSTORE_CONSOLE_DIR";

struct PageFile {
    name: &'static str,
    content_type: &'static str,
    /// The compressed content. It is empty if the page was not built.
    gzip: &'static [u8],
}

// `has_page` is set at build time if `make console` has produced the files.
macro_rules! embedded {
    ($name:literal, $content_type:literal) => {
        PageFile {
            name: $name,
            content_type: $content_type,
            #[cfg(has_page)]
            gzip: include_bytes!(concat!("../page/", $name, ".gz")),
            #[cfg(not(has_page))]
            gzip: &[],
        }
    };
}

static FILES: [PageFile; 5] = [
    embedded!("index.html", "text/html; charset=utf-8"),
    embedded!("console.js", "text/javascript; charset=utf-8"),
    embedded!("console.css", "text/css; charset=utf-8"),
    embedded!("icon.svg", "image/svg+xml"),
    embedded!("licenses.txt", "text/plain; charset=utf-8"),
];

/// The reason why there is no page to serve.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    /// The program was compiled before `make console` had run.
    #[error(
        "this program was built without the console, whose build needs Node.js 18 or later and npm: {hint}",
        hint = self.hint()
    )]
    NotBuilt,
    /// A file is missing or damaged.
    #[error("cannot read the console's file {0}: {1}; {hint}", hint = self.hint())]
    Unreadable(PathBuf, io::Error),
}

impl PageError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::NotBuilt => {
                "install them, run `make console` in cfgstore's source and build again, or install a \
                 package of cfgstore"
            }
            Self::Unreadable(..) => &format!("check {FOLDER_VARIABLE}, or run `make console`"),
        };
        hint.to_owned()
    }
}

/// The console's HTML, script and styles.
pub struct Page(PageSource);

enum PageSource {
    /// The files are in the program. This has their uncompressed content, for clients without gzip.
    Embedded(Vec<Bytes>),
    Folder(PathBuf),
}

impl Page {
    /// Returns the files in `$CFGSTORE_CONSOLE_DIR` if that is set, and otherwise those in the program.
    pub fn load() -> Result<Page, PageError> {
        let source = match std::env::var_os(FOLDER_VARIABLE).filter(|folder| !folder.is_empty()) {
            Some(folder) => {
                // Reading the first file reports a wrong folder at once.
                FILES[0].read(folder.as_ref())?;
                PageSource::Folder(folder.into())
            }
            None if cfg!(has_page) => {
                PageSource::Embedded(FILES.iter().map(PageFile::decompress).collect::<Result<_, _>>()?)
            }
            None => return Err(PageError::NotBuilt),
        };
        Ok(Page(source))
    }

    /// Answers a request for a file. It serves only the names in [`FILES`], so no path leads to another file.
    pub(crate) fn respond(&self, head: &Parts) -> Response<Body> {
        let name = match head.uri.path() {
            "/" => Some("index.html"),
            path => path.strip_prefix('/'),
        };
        let Some((index, file)) = FILES.iter().enumerate().find(|(_, file)| Some(file.name) == name) else {
            return response::text(StatusCode::NOT_FOUND, "Not Found\n");
        };

        let mut response = response::with_type(StatusCode::OK, file.content_type, "");
        let content = match &self.0 {
            PageSource::Embedded(_) if accepts_gzip(head) => {
                response
                    .headers_mut()
                    .insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
                Bytes::from_static(file.gzip)
            }
            PageSource::Embedded(plain) => plain[index].clone(),
            PageSource::Folder(folder) => match file.read(folder) {
                Ok(content) => content,
                Err(error) => return response::text(StatusCode::NOT_FOUND, format!("{error}\n")),
            },
        };
        response.map(|_| Body::new(Full::new(content)))
    }
}

impl PageFile {
    fn read(&self, folder: &Path) -> Result<Bytes, PageError> {
        let path = folder.join(self.name);
        std::fs::read(&path)
            .map(Bytes::from)
            .map_err(|error| PageError::Unreadable(path, error))
    }

    fn decompress(&self) -> Result<Bytes, PageError> {
        let mut plain = Vec::new();
        match GzDecoder::new(self.gzip).read_to_end(&mut plain) {
            Ok(_) => Ok(plain.into()),
            Err(error) => Err(PageError::Unreadable(self.name.into(), error)),
        }
    }
}

fn accepts_gzip(head: &Parts) -> bool {
    let accepted = head
        .headers
        .get(ACCEPT_ENCODING)
        .and_then(|value| value.to_str().ok());
    accepted.is_some_and(|list| list.split(',').any(|encoding| encoding.trim() == "gzip"))
}
