//! The console's static style sheet, scripts and icon. Their URLs change with their content, so
//! browsers can cache them indefinitely.

use std::sync::LazyLock;

use axum::{
    extract::Path,
    response::{IntoResponse as _, Response},
};
use data_encoding::HEXLOWER;
use http::{StatusCode, header};
use sha2::{Digest as _, Sha256};

/// A style sheet, script or icon of the web console, which is compiled into the program.
struct Asset {
    /// The file name under which the console serves the asset, such as `console.css`.
    name: &'static str,
    /// The `Content-Type` with which the console serves the asset.
    kind: &'static str,
    /// The bytes of the style sheet, script or icon.
    content: &'static [u8],
}

macro_rules! assets {
    ($($name:literal: $kind:literal;)*) => {
        const ASSETS: &[Asset] = &[$(
            Asset { name: $name, kind: $kind, content: include_bytes!(concat!("../assets/", $name)) },
        )*];
    };
}

assets! {
    "console.css": "text/css; charset=utf-8";
    "console.js": "text/javascript; charset=utf-8";
    "ceremony.js": "text/javascript; charset=utf-8";
    "ceremony-worker.js": "text/javascript; charset=utf-8";
    "audit.js": "text/javascript; charset=utf-8";
    "import.js": "text/javascript; charset=utf-8";
    "icon.svg": "image/svg+xml";
}

/// Returns a hash of all assets, which is part of their URLs.
pub(crate) fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let mut hash = Sha256::new();
        for asset in ASSETS {
            hash.update(asset.content);
        }
        HEXLOWER.encode(&hash.finalize()[..6])
    });
    &VERSION
}

/// Serves an asset by name, with a header that lets browsers cache it indefinitely.
pub(crate) async fn asset(Path((_, name)): Path<(String, String)>) -> Response {
    let Some(asset) = ASSETS.iter().find(|asset| asset.name == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let cache_control = "public, max-age=31536000, immutable";
    ([(header::CONTENT_TYPE, asset.kind), (header::CACHE_CONTROL, cache_control)], asset.content)
        .into_response()
}

/// Serves `/favicon.ico`, which browsers request on their own.
pub(crate) async fn icon() -> Response {
    asset(Path((String::new(), "icon.svg".to_owned()))).await
}
