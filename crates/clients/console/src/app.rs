//! The console's entry point, the state that all pages share, and the routes.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    Router,
    extract::DefaultBodyLimit,
    middleware,
    routing::{get, post},
};
use http::{Request, Response, header::ACCEPT, request::Parts};
use strongroom_secmem::SecretText;
use strongroom_wire::v1::NodeState;
use tonic::body::Body;
use tower::{Service, ServiceExt as _, util::BoxCloneSyncService};

use crate::{
    aftermath,
    api::{ConsoleApiClient, InProcessServices},
    assets, headers,
    pages::{self, overview::EnteredShares, provider::ProviderEndpointsCache},
    reload,
    session::ConsoleSessions,
    transient_store::TransientStore,
};

/// The maximum size of a form: enough for a policy with its white space, and the other fields.
const FORM_BYTES_MAX: usize = 256 * 1024;

/// The maximum size of each temporary store that does not belong to a session.
const TRANSIENT_STORE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// What the console needs from the node that hosts it, and can't get from calls that are open to
/// everyone.
pub trait ConsoleHost: Send + Sync + 'static {
    /// Returns this node and those that respond to it, even before the cluster is initialised.
    fn nodes(&self) -> Vec<ConsoleNodeInfo>;

    /// Whether the node is a development server, to which advice for production does not apply.
    fn is_development(&self) -> bool;

    /// Generates a new random token.
    fn new_token(&self) -> SecretText;

    /// Returns the cluster's CA certificates as PEM with no other content, or `None` if they can't
    /// be read.
    fn ca_pem(&self) -> Option<String>;
}

/// A node of the cluster, as the node that serves the console knows it.
#[derive(Clone, Debug, Default)]
pub struct ConsoleNodeInfo {
    /// The node's id in the cluster.
    pub id: u64,
    /// The node's display name.
    pub name: String,
    /// The address of the node's console as `host:port`, or empty if it is unknown.
    pub address: String,
    /// The node's state. It is unspecified if the node has not responded recently.
    pub state: NodeState,
    /// Whether this is the node that serves this console.
    pub is_this: bool,
}

/// The settings of the OpenID Connect provider through which people sign in to the console.
pub struct SignInProvider {
    /// The provider's display name.
    pub name: String,
    /// The issuer's URL.
    pub issuer: String,
    /// Additional CA certificates for the provider, as PEM. It can be empty.
    pub ca: String,
    /// The console's client id at the provider.
    pub client_id: String,
    /// The console's client secret, or empty if it has none.
    pub client_secret: SecretText,
    /// The only role that people get. With `None`, they choose among the roles that trust them.
    pub role: Option<String>,
    /// Additional OAuth scopes, separated by spaces.
    pub scopes: String,
    /// Whether the `iat` of a token without `auth_time` counts as the time of the sign-in.
    pub accept_iat: bool,
}

/// The web console of a node, which handles browsers' HTTP requests.
#[derive(Clone)]
pub struct Console {
    /// The state that all pages of the web console share, such as the sessions.
    app: ConsoleState,
    /// Routes each browser request to the handler of its page.
    router: Router,
}

/// The state that all pages of the console share. Clones share it.
#[derive(Clone)]
pub(crate) struct ConsoleState(Arc<ConsoleStateInner>);

/// The sessions, caches and node services that all pages of the web console share.
struct ConsoleStateInner {
    /// The node that hosts the console, which supplies the list of nodes, the CA and random tokens.
    console_host: Box<dyn ConsoleHost>,
    /// The node's own gRPC services, which the console calls in-process.
    services: InProcessServices,
    /// The sessions of the people who are signed in to the console.
    sessions: ConsoleSessions,
    /// The OpenID Connect provider through which people sign in, if one is configured.
    provider: Option<SignInProvider>,
    /// The cache of the identity provider's OpenID Connect endpoints.
    endpoints: ProviderEndpointsCache,
    /// The cache of which unseal shares have ever been entered.
    entered_shares: EnteredShares,
    /// Rendered pages with secrets, each held until its browser follows the redirect, for at most
    /// 30 seconds.
    secret_pages: TransientStore,
    /// Submitted forms that are held while their senders sign in again.
    parked_forms: TransientStore,
    /// The identity provider's tokens of people who are choosing a role.
    role_choice_tokens: TransientStore,
}

impl Console {
    /// Creates the console of a node. `services` handles its gRPC calls.
    pub fn new<S>(
        console_host: impl ConsoleHost,
        services: S,
        provider: Option<SignInProvider>,
    ) -> Self
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
    {
        let services = BoxCloneSyncService::new(services);
        let app = ConsoleState(Arc::new(ConsoleStateInner {
            console_host: Box::new(console_host),
            services,
            sessions: ConsoleSessions::default(),
            provider,
            endpoints: ProviderEndpointsCache::default(),
            entered_shares: EnteredShares::default(),
            secret_pages: TransientStore::new(TRANSIENT_STORE_BYTES_MAX, Duration::from_secs(30)),
            role_choice_tokens: TransientStore::new(
                TRANSIENT_STORE_BYTES_MAX,
                Duration::from_mins(5),
            ),
            parked_forms: TransientStore::new(TRANSIENT_STORE_BYTES_MAX, Duration::from_mins(30)),
        }));
        Self { router: build_router(app.clone()), app }
    }

    /// Returns `true` if a request is for the console: a path under `/console`, or a browser's
    /// request for `/` or the favicon.
    #[must_use]
    pub fn is_console_request<B>(request: &Request<B>) -> bool {
        let path = request.uri().path();
        let accepts = request.headers().get(ACCEPT).and_then(|value| value.to_str().ok());
        path == "/console"
            || path.starts_with("/console/")
            || (path == "/" || path == "/favicon.ico")
                && request.method() == http::Method::GET
                && request.uri().query().is_none()
                && accepts.is_some_and(|accepts| {
                    accepts.contains("text/html") || accepts.contains("image/")
                })
    }

    /// Handles a browser's request and returns the response.
    pub async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let response = self.router.clone().oneshot(request.map(axum::body::Body::new)).await;
        match response {
            Ok(response) => response.map(Body::new),
            Err(never) => match never {},
        }
    }

    /// Signs everyone out. Call it when the node is sealed, because sessions hold credentials.
    pub fn sign_all_out(&self) {
        self.app.sessions().end_all();
    }
}

impl ConsoleState {
    /// Returns a client without credentials that makes calls on behalf of a request's sender.
    pub(crate) fn api(&self, parts: &Parts) -> ConsoleApiClient {
        ConsoleApiClient::new(self.0.services.clone(), parts.extensions.clone())
    }

    /// Returns the sessions of the people who are signed in.
    pub(crate) fn sessions(&self) -> &ConsoleSessions {
        &self.0.sessions
    }

    /// Ends the session `id` if the node is sealed. A session that began during sealing was missed
    /// when all others were ended.
    pub(crate) fn end_if_sealed(&self, id: &str) {
        if self.this_node().state == NodeState::Sealed {
            self.sessions().end(id);
        }
    }

    /// Returns the identity provider through which people sign in, if one is configured.
    pub(crate) fn provider(&self) -> Option<&SignInProvider> {
        self.0.provider.as_ref()
    }

    /// Returns the cache of the identity provider's endpoints.
    pub(crate) fn endpoints(&self) -> &ProviderEndpointsCache {
        &self.0.endpoints
    }

    /// Returns the cache of which shares have ever been entered.
    pub(crate) fn entered_shares(&self) -> &EnteredShares {
        &self.0.entered_shares
    }

    /// Returns the store for pages with secrets, which holds each until its browser follows the
    /// redirect.
    pub(crate) fn secret_pages(&self) -> &TransientStore {
        &self.0.secret_pages
    }

    /// Returns the store for forms whose senders must first sign in again.
    pub(crate) fn parked_forms(&self) -> &TransientStore {
        &self.0.parked_forms
    }

    /// Returns the store for the identity provider's tokens of people who are choosing a role to
    /// sign in with.
    pub(crate) fn role_choice_tokens(&self) -> &TransientStore {
        &self.0.role_choice_tokens
    }

    /// Returns the nodes of the cluster that this node knows.
    pub(crate) fn nodes(&self) -> Vec<ConsoleNodeInfo> {
        self.0.console_host.nodes()
    }

    /// Generates a new random token.
    pub(crate) fn new_token(&self) -> SecretText {
        self.0.console_host.new_token()
    }

    /// Whether `strongroom dev` runs this node.
    pub(crate) fn is_development(&self) -> bool {
        self.0.console_host.is_development()
    }

    /// Returns the node that serves this console.
    pub(crate) fn this_node(&self) -> ConsoleNodeInfo {
        self.nodes().into_iter().find(|node| node.is_this).unwrap_or_default()
    }

    /// Returns the cluster's CA certificates as PEM, or `None` if they can't be read.
    pub(crate) fn ca_pem(&self) -> Option<String> {
        self.0.console_host.ca_pem()
    }
}

/// Maps each URL of the web console to its handler, and adds the security headers and the limit on
/// forms.
fn build_router(app: ConsoleState) -> Router {
    use pages::{
        access, allow, approvals, audit, ceremony, changes, checklist, cluster, create_key,
        deletion, emergency, exposure, groups, import, key, keys, kmip, overview, policies,
        provider, reauthenticate, rekey, roles, sign_in, trouble, user,
    };
    Router::new()
        .route("/", get(overview::redirect_to_overview))
        .route("/favicon.ico", get(assets::icon))
        .route("/console", get(overview::redirect_to_overview))
        .route("/console/", get(overview::page))
        .route("/console/assets/{version}/{name}", get(assets::asset))
        .route("/console/sign-in", get(sign_in::page).post(sign_in::sign_in))
        .route("/console/sign-in/provider", get(provider::begin))
        .route("/console/sign-in/done", get(provider::finish))
        .route("/console/sign-in/role", get(provider::roles::page).post(provider::roles::choose))
        .route("/console/sign-out", post(sign_in::sign_out))
        .route("/console/resume", get(reauthenticate::resume))
        .route("/console/trouble", get(trouble::page))
        .route("/console/ceremony", get(ceremony::page))
        .route("/console/ceremony/init", get(ceremony::back).post(ceremony::init))
        .route("/console/ceremony/reset", get(ceremony::back).post(ceremony::reset))
        .route("/console/ceremony/seal", get(ceremony::back).post(ceremony::seal))
        .route("/console/emergency", get(emergency::page).post(emergency::act))
        .route("/console/rekey", get(rekey::page).post(rekey::act))
        .route("/console/node", get(ceremony::node).options(ceremony::preflight))
        .route(
            "/console/share",
            get(ceremony::back).post(ceremony::share).options(ceremony::preflight),
        )
        .route("/console/keys", get(keys::page))
        .route("/console/keys.csv", get(keys::export::keys))
        .route("/console/keys/deleted", get(keys::deleted::list))
        .route("/console/keys/deleted.csv", get(keys::export::deletions))
        .route("/console/keys/new", get(create_key::page).post(create_key::step))
        .route("/console/keys/kmip", get(kmip::page).post(kmip::act))
        .route("/console/keys/services", get(keys::services).post(keys::create_service_key))
        .route("/console/keys/{id}", get(key::page).post(key::act))
        .route("/console/keys/{id}/delete", get(deletion::page).post(deletion::schedule))
        .route("/console/keys/{id}/certificate", get(keys::deleted::certificate))
        .route(
            "/console/keys/{id}/delete-material",
            get(deletion::page).post(deletion::delete_material),
        )
        .route(
            "/console/keys/{id}/retire",
            get(key::retirement::page).post(key::retirement::confirm),
        )
        .route("/console/keys/{id}/disable", get(deletion::page))
        .route("/console/keys/{id}/import", get(import::page).post(import::import))
        .route("/console/changes", get(changes::page))
        .route("/console/audit", get(audit::page))
        .route("/console/audit/export", get(audit::export))
        .route("/console/audit/rows", get(audit::rows))
        .route("/console/audit/{sequence}", get(audit::event).post(allow::grant_denied_request))
        .route("/console/audit/{sequence}/proof", get(audit::proof))
        .route("/console/access", get(access::page).post(access::act))
        .route("/console/access/allow", get(allow::page).post(allow::act))
        .route("/console/access/users/{id}", get(user::page).post(user::act))
        .route("/console/access/users/{id}/exposure", get(exposure::page))
        .route("/console/access/groups/{name}", get(groups::page).post(groups::act))
        .route("/console/access/roles", get(roles::form).post(roles::create))
        .route("/console/access/roles/{id}", get(roles::page).post(roles::act))
        .route("/console/access/policies", get(policies::list))
        .route("/console/access/policies/edit", get(policies::edit).post(policies::save))
        .route("/console/approvals", get(approvals::page).post(approvals::decide))
        .route("/console/approvals/{id}", get(approvals::single))
        .route("/console/checklist", get(checklist::page))
        .route("/console/cluster", get(cluster::page).post(cluster::act))
        .fallback(pages::not_found)
        .layer(middleware::from_fn_with_state(app.clone(), aftermath::follow_up))
        .layer(middleware::from_fn_with_state(app.clone(), reload::redirect_after_post))
        .layer(middleware::from_fn_with_state(app.clone(), headers::add))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .with_state(app)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_get_the_console_and_programs_get_what_they_ask_for() {
        let request =
            |path: &str, accept: &str| Request::get(path).header(ACCEPT, accept).body(()).unwrap();
        let browser = "text/html,application/xhtml+xml,*/*;q=0.8";
        assert!(Console::is_console_request(&request("/", browser)));
        assert!(Console::is_console_request(&request("/console/keys", "*/*")));
        assert!(!Console::is_console_request(&request("/", "*/*")));
        assert!(!Console::is_console_request(&request("/?Action=GetCallerIdentity", browser)));
        assert!(!Console::is_console_request(&request("/consoles", browser)));
        let post = Request::post("/").header(ACCEPT, browser).body(()).unwrap();
        assert!(!Console::is_console_request(&post));
    }
}
