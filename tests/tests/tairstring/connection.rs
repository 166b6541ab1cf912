//! A connection that hands out replies as raw bytes.

use std::{
    io::{self, Read as _, Write as _},
    net::TcpStream,
};

use tairlock_tests::{HANG_TIMEOUT, Server, resp, test_server::Protocol};

use crate::words;

pub(crate) struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Connection {
    pub(crate) fn open(server: &Server, protocol: Protocol) -> Self {
        let stream = TcpStream::connect(server.addr()).expect("a connection");
        stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("a timeout");
        let mut connection = Self { stream, received: Vec::new() };
        if protocol == Protocol::Resp3 {
            connection.call(&words::split("HELLO 3")).expect("RESP3");
        }
        connection
    }

    pub(crate) fn call(&mut self, words: &[Vec<u8>]) -> io::Result<Vec<u8>> {
        self.stream.write_all(&redis::Cmd::new().arg(words).get_packed_command())?;
        self.receive()
    }

    /// The next reply or push, whole.
    pub(crate) fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = [0; 4096];
        loop {
            if let Some(length) = resp::frame(&self.received).map_err(io::Error::other)? {
                return Ok(self.received.drain(..length).collect());
            }
            match self.stream.read(&mut chunk)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => self.received.extend(&chunk[..length]),
            }
        }
    }
}

/// Command lines to a server, each on a connection of its own.
pub(crate) trait Call {
    fn call(&self, line: &str) -> Result<Vec<u8>, String>;

    /// Sends a command, and compares the reply.
    fn must(&self, line: &str, reply: &str) -> Result<(), String> {
        let got = self.call(line)?;
        if got == reply.as_bytes() {
            Ok(())
        } else {
            Err(format!("{line}: {}, not {reply:?}", words::show(&got)))
        }
    }

    /// A field of INFO.
    fn info(&self, field: &str) -> Result<String, String> {
        let info = redis::InfoDict::new(&String::from_utf8_lossy(&self.call("INFO")?));
        info.get(field).ok_or_else(|| format!("INFO without {field}"))
    }
}

impl Call for Server {
    fn call(&self, line: &str) -> Result<Vec<u8>, String> {
        let reply = Connection::open(self, Protocol::Resp2).call(&words::split(line));
        reply.map_err(|error| format!("{line}: {error}"))
    }
}
