//! A small HTTP client: one connection, which a test can drop at any moment.

use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    HeaderMap, Request,
    client::conn::http1::{SendRequest, handshake},
    header::HOST,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpStream,
    task::{AbortHandle, JoinHandle},
};

pub(crate) const JSON: (&str, &str) = ("content-type", "application/json");

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The outcome of a request: a response, or the error of a broken connection.
pub(crate) type SendResult = Result<Response, BoxError>;

pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    task: JoinHandle<()>,
}

/// A whole response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

impl Response {
    /// The kind of the problem; the body of any other response.
    pub(crate) fn kind_or_body(&self) -> &str {
        let kind = self.body.split_once("handlers.md#").and_then(|(_, rest)| rest.split_once('"'));
        kind.map_or(&self.body, |(kind, _)| kind)
    }

    /// The value of a header, if there is one.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().expect("text"))
    }

    /// The values of a header that is repeated, in their order.
    pub(crate) fn header_values(&self, name: &str) -> Vec<&str> {
        self.headers.get_all(name).iter().map(|value| value.to_str().expect("text")).collect()
    }
}

impl Connection {
    pub(crate) async fn try_open(addr: SocketAddr) -> Result<Self, BoxError> {
        Self::over(TcpStream::connect(addr).await?).await
    }

    async fn over(stream: TcpStream) -> Result<Self, BoxError> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        let task = tokio::spawn(async move { _ = connection.await });
        Ok(Self { sender, task })
    }

    pub(crate) async fn open(addr: SocketAddr) -> Self {
        Self::try_open(addr).await.expect("a connection")
    }

    /// Opens a connection that is reset when it is dropped, rather than closed.
    pub(crate) async fn open_resetting(addr: SocketAddr) -> Self {
        let stream = TcpStream::connect(addr).await.expect("a connection");
        stream.set_zero_linger().expect("a socket option");
        Self::over(stream).await.expect("a connection")
    }

    /// Sends a request, and waits for its whole response.
    pub(crate) async fn send(&mut self, request: Request<Full<Bytes>>) -> SendResult {
        self.sender.ready().await?;
        let (parts, body) = self.sender.send_request(request).await?.into_parts();
        let body = String::from_utf8(body.collect().await?.to_bytes().to_vec())?;
        Ok(Response { status: parts.status.as_u16(), headers: parts.headers, body })
    }

    /// Sends a request, and waits for the head of its response.
    pub(crate) async fn send_for_head(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> hyper::Response<hyper::body::Incoming> {
        self.sender.ready().await.expect("a connection");
        self.sender.send_request(request).await.expect("a response")
    }

    /// Drops the connection, whatever is in progress on it.
    pub(crate) async fn disconnect(self) {
        self.task.abort();
        _ = self.task.await;
    }

    /// A handle whose abort drops the connection.
    pub(crate) fn abort_handle(&self) -> AbortHandle {
        self.task.abort_handle()
    }
}

/// Builds a request with these headers.
pub(crate) fn request(
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Request<Full<Bytes>> {
    let mut request = Request::builder().method(method).uri(path).header(HOST, "shop.test");
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    request.body(Full::from(Bytes::copy_from_slice(body.as_bytes()))).expect("a request")
}

/// Sends a `POST` on a connection of its own.
pub(crate) async fn try_post(
    addr: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> SendResult {
    Connection::try_open(addr).await?.send(request("POST", path, headers, body)).await
}

/// Sends a `POST` on a connection of its own; panics without a response.
pub(crate) async fn post(
    addr: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Response {
    try_post(addr, path, headers, body).await.unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Sends a `GET` on a connection of its own; panics without a response.
pub(crate) async fn get(addr: SocketAddr, path: &str) -> Response {
    let request = request("GET", path, &[], "");
    let sent = Connection::open(addr).await.send(request).await;
    sent.unwrap_or_else(|error| panic!("{path}: {error}"))
}
