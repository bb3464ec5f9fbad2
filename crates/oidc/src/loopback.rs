//! The address on this machine to which a provider sends the browser back (RFC 8252).

use std::{collections::HashMap, io, net::Ipv4Addr, time::Duration};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

const HEAD_BYTES_MAX: u64 = 64 * 1024;
const CONNECTIONS_MAX: usize = 32;
const PATIENCE: Duration = Duration::from_secs(10);

/// Listens for one redirect.
pub struct Loopback {
    listener: TcpListener,
    /// What the provider must know for the client.
    pub redirect_uri: String,
}

impl Loopback {
    /// Port 0 is any free one.
    ///
    /// # Errors
    ///
    /// The port is taken.
    pub async fn listen(port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        Ok(Self { redirect_uri: format!("http://{}/callback", listener.local_addr()?), listener })
    }

    /// The parameters of the first request with `state`. Any page or program can send others.
    ///
    /// # Errors
    ///
    /// No connection can be accepted.
    pub async fn redirect(&self, state: &str) -> io::Result<HashMap<String, String>> {
        // Browsers open connections that they never use.
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                    connections.spawn(timeout(PATIENCE, answer(accepted?.0, state.to_owned())));
                }
                Some(ended) = connections.join_next() => {
                    if let Ok(Ok(Some(parameters))) = ended {
                        return Ok(parameters);
                    }
                }
            }
        }
    }
}

async fn answer(mut stream: TcpStream, state: String) -> Option<HashMap<String, String>> {
    let mut lines = BufReader::new((&mut stream).take(HEAD_BYTES_MAX)).lines();
    let first = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}

    let query = first.strip_prefix("GET /callback?").and_then(|rest| rest.split(' ').next());
    let parameters: HashMap<_, _> =
        form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect();
    let is_ours = parameters.get("state") == Some(&state);
    let (status, text) = match is_ours {
        true => ("200 OK", "You can close this page, and go back to the terminal."),
        false => ("404 Not Found", "This is not the sign-in that strongroom waits for."),
    };
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
         Cache-Control: no-store\r\nConnection: close\r\n\r\n{text}",
        text.len()
    );
    // The code is good even if the browser has gone.
    let _ = stream.write_all(response.as_bytes()).await;
    is_ours.then_some(parameters)
}
