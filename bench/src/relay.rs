//! A distance between clients and a server. It is a process of its own, so that its time counts for neither.

use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
pub(crate) struct Job {
    pub(crate) port: u16,
    pub(crate) server_port: u16,
    pub(crate) round_trip: Duration,
}

/// Passes all connections on to the server, until the process is killed.
pub(crate) fn run(Job { port, server_port, round_trip }: Job) -> Result<()> {
    for client in TcpListener::bind(("127.0.0.1", port))?.incoming() {
        let (client, Ok(server)) = (client?, TcpStream::connect(("127.0.0.1", server_port))) else {
            continue;
        };
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (mut requests, mut to_server) = (client.try_clone()?, server.try_clone()?);
        thread::spawn(move || {
            _ = io::copy(&mut requests, &mut to_server);
            to_server.shutdown(Shutdown::Both)
        });
        thread::spawn(move || delay(server, client, round_trip));
    }
    Ok(())
}

/// Writes each read of `from` to `to` after `time`, and reads on meanwhile.
fn delay(mut from: TcpStream, mut to: TcpStream, time: Duration) -> io::Result<()> {
    let (sender, reads) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        reads.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        })
    });
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let length = from.read(&mut buffer)?;
        if length == 0 || sender.send((Instant::now() + time, buffer[..length].to_vec())).is_err() {
            return Ok(());
        }
    }
}
