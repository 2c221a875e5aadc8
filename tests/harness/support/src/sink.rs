//! Minimal HTTP and SMTP servers that receive notifications on loopback.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;

use crate::TIMEOUT;

/// A server on loopback that stops on drop.
struct Listening {
    address: SocketAddr,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Listening {
    /// Calls `serve` for each connection in sequence. Port 0 selects a free port.
    fn start(port: u16, mut serve: impl FnMut(TcpStream) -> io::Result<()> + Send + 'static) -> Listening {
        let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
        let address = listener.local_addr().unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let stopping = stop.clone();
        let thread = std::thread::spawn(move || {
            for connection in listener.incoming() {
                if stopping.load(Ordering::Relaxed) {
                    return;
                }
                // Clients may disconnect in the middle of a request.
                let _ = connection.and_then(&mut serve);
            }
        });
        Listening {
            address,
            stop,
            thread: Some(thread),
        }
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // Wakes the thread from `accept`.
        let _ = TcpStream::connect(self.address);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// A request that arrived.
#[derive(Clone, Debug)]
pub struct Posted {
    /// Its path, with the query.
    pub path: String,
    headers: Vec<(String, String)>,
    /// Its body.
    pub body: Vec<u8>,
}

impl Posted {
    /// Returns the value of a header. `name` must be lowercase.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known == name)?;
        Some(&found.1)
    }
}

/// An HTTP server that records requests.
pub struct HttpSink {
    listening: Listening,
    posted: Receiver<Posted>,
}

impl HttpSink {
    /// Starts a server that calls `response` for each request. The result is the status, optionally followed
    /// by headers, such as `"200 OK"` or `"503 Busy\r\nRetry-After: 1"`.
    pub fn answering(port: u16, mut response: impl FnMut(&Posted) -> String + Send + 'static) -> HttpSink {
        let (sender, posted) = mpsc::channel();
        let listening = Listening::start(port, move |mut connection| {
            let request = read_request(&connection)?;
            let head = response(&request);
            // Record the request first, so that it is visible as soon as the client has the response.
            let _ = sender.send(request);
            write!(
                connection,
                "HTTP/1.1 {head}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            )
        });
        HttpSink { listening, posted }
    }

    /// Starts a server on a free port that accepts every request.
    pub fn start() -> HttpSink {
        HttpSink::answering(0, |_| "200 OK".to_owned())
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.listening.address.port()
    }

    /// Returns the URL of `path` on this server.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.listening.address)
    }

    /// Waits for the next request. Panics on timeout.
    pub fn next(&self) -> Posted {
        self.posted.recv_timeout(TIMEOUT).expect("no request came")
    }

    /// Returns the next request without waiting.
    pub fn try_next(&self) -> Option<Posted> {
        self.posted.try_recv().ok()
    }
}

/// Reads a line without its ending. A connection that ends first is an error, so that the sinks never record
/// the incomplete message of a sender that was killed.
fn read_line(reader: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let complete = line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(complete.to_owned())
}

fn read_request(connection: &TcpStream) -> io::Result<Posted> {
    let mut reader = BufReader::new(connection);
    let line = read_line(&mut reader)?;
    let path = line.split(' ').nth(1).unwrap_or_default().to_owned();
    let mut headers = Vec::new();
    let mut length = 0;
    loop {
        let line = read_line(&mut reader)?;
        let Some((name, value)) = line.split_once(": ") else {
            break;
        };
        let name = name.to_ascii_lowercase();
        if name == "content-length" {
            length = value.parse().map_err(io::Error::other)?;
        }
        headers.push((name, value.to_owned()));
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok(Posted { path, headers, body })
}

/// An e-mail that arrived.
#[derive(Clone, Debug, Default)]
pub struct Mail {
    /// The name with which the client greeted.
    pub hello: String,
    /// The envelope sender.
    pub from: String,
    /// The envelope recipients.
    pub to: Vec<String>,
    /// The arguments of the `AUTH` command.
    pub auth: String,
    /// Headers and text.
    pub data: String,
}

/// An SMTP server that records e-mails.
pub struct SmtpSink {
    listening: Listening,
    mails: Receiver<Mail>,
}

impl SmtpSink {
    /// Starts a server that rejects a command if `refuse` returns a reply, such as
    /// `Some("550 no such user")`.
    pub fn refusing(refuse: impl Fn(&str) -> Option<String> + Send + 'static) -> SmtpSink {
        let (sender, mails) = mpsc::channel();
        let listening = Listening::start(0, move |connection| serve_smtp(connection, &refuse, &sender));
        SmtpSink { listening, mails }
    }

    /// Starts a server that accepts every e-mail.
    pub fn start() -> SmtpSink {
        SmtpSink::refusing(|_| None)
    }

    /// Returns the URL to use in a notification rule.
    pub fn url(&self) -> String {
        format!("smtp://{}", self.listening.address)
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.listening.address.port()
    }

    /// Returns the next e-mail without waiting.
    pub fn try_next(&self) -> Option<Mail> {
        self.mails.try_recv().ok()
    }

    /// Waits for the next e-mail. Panics on timeout.
    pub fn next(&self) -> Mail {
        self.mails.recv_timeout(TIMEOUT).expect("no e-mail came")
    }
}

fn serve_smtp(
    mut connection: TcpStream,
    refuse: &impl Fn(&str) -> Option<String>,
    mails: &Sender<Mail>,
) -> io::Result<()> {
    let mut reader = BufReader::new(connection.try_clone()?);
    let mut mail = Mail::default();
    let mut reply = |text: &str| write!(connection, "{text}\r\n");
    reply("220 sink")?;
    loop {
        let line = read_line(&mut reader)?;
        if let Some(refusal) = refuse(&line) {
            reply(&refusal)?;
            continue;
        }
        let (verb, rest) = line.split_once(' ').unwrap_or((&line, ""));
        match verb {
            "EHLO" => {
                rest.clone_into(&mut mail.hello);
                reply("250-sink\r\n250 AUTH PLAIN")?;
            }
            "AUTH" => {
                rest.clone_into(&mut mail.auth);
                reply("235 welcome")?;
            }
            "MAIL" => {
                rest.clone_into(&mut mail.from);
                reply("250 ok")?;
            }
            "RCPT" => {
                mail.to.push(rest.to_owned());
                reply("250 ok")?;
            }
            "DATA" => {
                reply("354 start mail input")?;
                loop {
                    let line = read_line(&mut reader)?;
                    if line == "." {
                        break;
                    }
                    mail.data.push_str(&line);
                    mail.data.push('\n');
                }
                let _ = mails.send(std::mem::take(&mut mail));
                reply("250 taken")?;
            }
            "QUIT" => return reply("221 bye"),
            _ => reply("250 ok")?,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Shutdown;

    use super::*;

    /// Sends `text`, and waits until the sink has closed the connection.
    fn send(port: u16, text: &str) {
        let mut connection = TcpStream::connect(("127.0.0.1", port)).unwrap();
        connection.write_all(text.as_bytes()).unwrap();
        connection.shutdown(Shutdown::Write).unwrap();
        connection.read_to_end(&mut Vec::new()).unwrap();
    }

    #[test]
    fn only_a_complete_request_is_recorded() {
        let sink = HttpSink::start();
        let request = "POST /hook HTTP/1.1\r\nHost: sink\r\nContent-Length: 2\r\n\r\n{}";
        for length in 0..request.len() {
            send(sink.port(), &request[..length]);
            assert!(sink.try_next().is_none(), "{length} bytes were recorded");
        }
        send(sink.port(), request);
        assert_eq!(sink.next().body, b"{}");
    }

    #[test]
    fn only_a_complete_mail_is_recorded() {
        let sink = SmtpSink::start();
        let session = "MAIL FROM:<a@example.com>\r\nDATA\r\ntext\r\n.\r\n";
        for length in 0..session.len() {
            send(sink.port(), &session[..length]);
            assert!(sink.try_next().is_none(), "{length} bytes were recorded");
        }
        send(sink.port(), session);
        assert_eq!(sink.next().data, "text\n");
    }
}
