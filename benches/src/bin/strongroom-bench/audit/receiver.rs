//! The server of a feed, which only counts lines.

use std::{net::SocketAddr, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpListener, sync::watch, task::JoinSet, time::timeout};

pub(super) struct Receiver {
    pub(super) address: SocketAddr,
    lines: watch::Receiver<u64>,
    _serving: JoinSet<()>,
}

impl Receiver {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let (counter, lines) = watch::channel(0);
        let service = service_fn(move |request: Request<Incoming>| {
            let counter = counter.clone();
            async move {
                let body = request.collect().await?.to_bytes();
                let count = str::from_utf8(&body)?.lines().count();
                counter.send_modify(|lines| *lines += count as u64);
                anyhow::Ok(Response::new(Empty::<Bytes>::new()))
            }
        });
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()),
                );
            }
        });
        Ok(Self { address, lines, _serving: serving })
    }

    /// Waits until it has at least so many lines, and returns their number.
    pub(super) async fn reaches(&mut self, least: u64, patience: Duration) -> anyhow::Result<u64> {
        Ok(*timeout(patience, self.lines.wait_for(|lines| *lines >= least)).await??)
    }
}
