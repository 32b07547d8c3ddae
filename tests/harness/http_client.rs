//! A minimal HTTP client. It adds only the headers `host` and `content-length`, so that a test controls all others.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpStream,
    time::Duration,
};

/// A request on its own connection.
#[derive(Debug, Default)]
pub(crate) struct Request<'a> {
    /// The request line, for example `GET /healthz HTTP/1.1`.
    pub(crate) line: &'a str,
    /// Further header lines, each with its line ending.
    pub(crate) headers: &'a str,
    pub(crate) body: &'a str,
    /// The limit for each read of the response.
    pub(crate) timeout: Option<Duration>,
}

/// A complete response. A chunked body is not decoded.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The status line and the headers.
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Request<'_> {
    /// Sends the request, and returns the connection without reading from it.
    pub(crate) fn open(&self, address: &str) -> io::Result<TcpStream> {
        let Self { line, headers, body, timeout } = self;
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(*timeout)?;
        let request = format!("{line}\r\nhost: {address}\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len());
        stream.write_all(request.as_bytes())?;
        Ok(stream)
    }

    /// Sends the request and reads the response. A body without a `content-length` ends with the connection.
    pub(crate) fn send(&self, address: &str) -> io::Result<Response> {
        let mut reader = BufReader::new(self.open(address)?);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if reader.read_line(&mut head)? == 0 {
                return Err(io::Error::other(format!("the response is incomplete: {head:?}")));
            }
        }
        head.truncate(head.len() - "\r\n\r\n".len());
        let status = head.split(' ').nth(1).unwrap_or_default().parse().map_err(io::Error::other)?;
        let length = match head.to_ascii_lowercase().lines().find_map(|line| line.strip_prefix("content-length:")) {
            Some(length) => length.trim().parse().map_err(io::Error::other)?,
            None => u64::MAX,
        };
        Ok(Response { status, head, body: io::read_to_string(reader.take(length))? })
    }
}
