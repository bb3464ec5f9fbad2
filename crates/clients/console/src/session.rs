//! The sessions of the people who are signed in to this node's console.
//!
//! A browser has a random id in a cookie, and the node holds the credentials in memory. Nothing is
//! written to disk, so a restart signs everyone out. Sealing the node does too.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use data_encoding::BASE64URL_NOPAD;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use strongroom_secmem::SecretText;
use strongroom_wire::v1::WhoAmIResponse;
use subtle::ConstantTimeEq as _;

use crate::{notice::VisitorNotice, transient_store::TransientStore};

/// A session expires after this long without a request.
const SESSION_IDLE_MAX: Duration = Duration::from_mins(15);
/// Every session expires this long after it began.
const SESSION_LENGTH_MAX: Duration = Duration::from_hours(8);
/// How long after entering credentials a visitor may do something dangerous without entering them
/// again.
const RECENT_SIGN_IN_MAX: Duration = Duration::from_mins(5);
/// The maximum number of sessions on a node, each of which holds credentials in locked memory. At
/// the limit, the one that was idle for longest ends.
const SESSIONS_MAX: usize = 200;
/// The maximum number of sessions of one person, so that nobody can evict those of others by
/// signing in repeatedly.
const SESSIONS_PER_PERSON_MAX: usize = 10;

/// How many bytes of pages a session stores for Reload and Back: about twenty steps of a wizard.
const PAGES_BYTES_MAX: usize = 192 * 1024;

/// Generates 32 random bytes in URL-safe base64, for a URL, a cookie or a form.
pub(crate) fn random_text() -> String {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the system has random numbers");
    BASE64URL_NOPAD.encode(&bytes)
}

/// The console session of one signed-in visitor.
pub(crate) struct ConsoleSession {
    /// The token or access key with which the visitor's calls are made.
    pub(crate) credential: Arc<SecretText>,
    /// The visitor's identity, as the cluster reported it at sign-in.
    pub(crate) who: WhoAmIResponse,
    /// The CSRF token, which every form must contain and other sites can't know.
    pub(crate) csrf: String,
    /// Whether the visitor signed in through an identity provider, and so has no credentials to
    /// enter again.
    pub(crate) is_federated: bool,
    /// Whether the identity provider did not report when the visitor last authenticated.
    pub(crate) lacks_auth_time: bool,
    /// The latest pages that the visitor's forms led to.
    pub(crate) pages: TransientStore,
    /// When the visitor signed in, from which the session's maximum length is counted.
    began: Instant,
    /// The parts of the session that change: its last use, last authentication and pending notice.
    state: Mutex<State>,
}

/// The parts of a console session that change after sign-in.
struct State {
    /// When the visitor last requested a console page, from which the session's idle timeout is
    /// counted.
    used: Instant,
    /// When the visitor last entered credentials.
    authenticated_at: Option<Instant>,
    /// The success or failure message to show on the console visitor's next page.
    notice: Option<VisitorNotice>,
}

impl ConsoleSession {
    /// Creates a session that begins at `now`, with a new CSRF token.
    fn new(credential: SecretText, who: WhoAmIResponse, now: Instant) -> Self {
        Self {
            credential: Arc::new(credential),
            csrf: format!("{}.{}", random_text(), BASE64URL_NOPAD.encode(&sha256_of_id(&who.arn))),
            who,
            is_federated: false,
            lacks_auth_time: false,
            pages: TransientStore::new(PAGES_BYTES_MAX, SESSION_LENGTH_MAX),
            began: now,
            state: Mutex::new(State { used: now, authenticated_at: Some(now), notice: None }),
        }
    }

    /// Returns `true` if the session has reached its maximum length, or has been idle for too long.
    fn is_expired(&self, now: Instant) -> bool {
        now.duration_since(self.began) > SESSION_LENGTH_MAX
            || now.duration_since(self.state.lock().used) > SESSION_IDLE_MAX
    }

    /// Returns `true` if the visitor entered credentials recently enough for a dangerous action.
    pub(crate) fn is_recently_authenticated(&self) -> bool {
        self.state.lock().authenticated_at.is_some_and(|at| at.elapsed() < RECENT_SIGN_IN_MAX)
    }

    /// Checks credentials that the visitor entered again, and records the time if they are right.
    /// The secret alone is enough for an access key.
    pub(crate) fn reauthenticate(&self, given: &str) -> bool {
        let credential = self.credential.expose();
        let secret = credential.split_once('.').map_or(credential, |(_, secret)| secret);
        let equals = |other: &str| bool::from(given.as_bytes().ct_eq(other.as_bytes()));
        let is_right = equals(credential) | equals(secret);
        if is_right {
            self.state.lock().authenticated_at = Some(Instant::now());
        }
        is_right
    }

    /// Stores a message to show on the visitor's next page.
    pub(crate) fn set_notice(&self, notice: VisitorNotice) {
        self.state.lock().notice = Some(notice);
    }

    /// Takes the pending message for the visitor, if there is one.
    pub(crate) fn notice(&self) -> Option<VisitorNotice> {
        self.state.lock().notice.take()
    }
}

/// The console sessions on this node, by a hash of their ids.
#[derive(Default)]
pub(crate) struct ConsoleSessions(Mutex<HashMap<[u8; 32], Arc<ConsoleSession>>>);

/// Hashes a session id or ARN. The console stores its sessions under the hashes of their ids.
fn sha256_of_id(id: &str) -> [u8; 32] {
    Sha256::digest(id.as_bytes()).into()
}

/// Ends the longest-idle of the sessions that `is_selected` selects, if there are at least `most`
/// of them.
fn end_idlest(
    sessions: &mut HashMap<[u8; 32], Arc<ConsoleSession>>,
    most: usize,
    is_selected: impl Fn(&ConsoleSession) -> bool,
) {
    let selected = || sessions.iter().filter(|(_, session)| is_selected(session));
    if selected().count() >= most {
        let idlest = selected().min_by_key(|(_, session)| session.state.lock().used);
        if let Some(idlest) = idlest.map(|(id, _)| *id) {
            sessions.remove(&idlest);
        }
    }
}

impl ConsoleSessions {
    /// Begins a session, and returns its id.
    pub(crate) fn begin(&self, credential: SecretText, who: WhoAmIResponse) -> String {
        self.add(ConsoleSession::new(credential, who, Instant::now()))
    }

    /// Begins a session for somebody who signed in through an identity provider, and returns its
    /// id. `proof_age` is the time since they authenticated there, if the provider reported it.
    pub(crate) fn begin_federated(
        &self,
        credential: SecretText,
        who: WhoAmIResponse,
        proof_age: Option<Duration>,
    ) -> String {
        let session = ConsoleSession::new(credential, who, Instant::now());
        if proof_age.is_none_or(|age| age >= RECENT_SIGN_IN_MAX) {
            session.state.lock().authenticated_at = None;
        }
        self.add(ConsoleSession {
            is_federated: true,
            lacks_auth_time: proof_age.is_none(),
            ..session
        })
    }

    /// Stores a session under a new random id, and returns the id. At the limits on sessions, it
    /// first ends the longest-idle one.
    fn add(&self, session: ConsoleSession) -> String {
        let (id, now) = (random_text(), Instant::now());
        let mut sessions = self.0.lock();
        sessions.retain(|_, session| !session.is_expired(now));
        let person = |session: &ConsoleSession| {
            (session.who.principal_id.clone(), session.who.session_name.clone())
        };
        let same = person(&session);
        end_idlest(&mut sessions, SESSIONS_PER_PERSON_MAX, |other| person(other) == same);
        end_idlest(&mut sessions, SESSIONS_MAX, |_| true);
        sessions.insert(sha256_of_id(&id), Arc::new(session));
        id
    }

    /// Returns the session with this id, unless it has expired. `is_visit` is false for a page's
    /// background requests, which don't keep a session alive.
    pub(crate) fn find(&self, id: &str, is_visit: bool) -> Option<Arc<ConsoleSession>> {
        let now = Instant::now();
        let mut sessions = self.0.lock();
        let session = Arc::clone(sessions.get(&sha256_of_id(id))?);
        if session.is_expired(now) {
            sessions.remove(&sha256_of_id(id));
            return None;
        }
        if is_visit {
            session.state.lock().used = now;
        }
        Some(session)
    }

    /// Signs out the visitor with this session id.
    pub(crate) fn end(&self, id: &str) {
        self.0.lock().remove(&sha256_of_id(id));
    }

    /// Signs out everybody on this node's console.
    pub(crate) fn end_all(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> SecretText {
        SecretText::take_from(text.to_owned())
    }

    #[test]
    fn a_session_is_found_by_its_id_until_it_ends() {
        let sessions = ConsoleSessions::default();
        let id = sessions.begin(text("srt_one"), WhoAmIResponse::default());
        assert_eq!(sessions.find(&id, true).unwrap().credential.expose(), "srt_one");
        assert!(sessions.find("another", true).is_none());
        sessions.end(&id);
        assert!(sessions.find(&id, true).is_none());
        let id = sessions.begin(text("srt_one"), WhoAmIResponse::default());
        sessions.end_all();
        assert!(sessions.find(&id, true).is_none());
    }

    #[test]
    fn an_idle_session_is_over_and_a_long_one_too() {
        let now = Instant::now();
        let session = ConsoleSession::new(text("srt_one"), WhoAmIResponse::default(), now);
        assert!(!session.is_expired(now + SESSION_IDLE_MAX));
        assert!(session.is_expired(now + SESSION_IDLE_MAX + Duration::from_secs(1)));
        session.state.lock().used = now + SESSION_LENGTH_MAX;
        assert!(!session.is_expired(now + SESSION_LENGTH_MAX));
        assert!(session.is_expired(now + SESSION_LENGTH_MAX + Duration::from_secs(1)));
    }

    #[test]
    fn the_idlest_session_gives_way_and_first_one_of_the_same_person() {
        let sessions = ConsoleSessions::default();
        let of = |person: usize| WhoAmIResponse {
            principal_id: person.to_string(),
            ..WhoAmIResponse::default()
        };
        let first = sessions.begin(text("srt_one"), of(0));
        let second = sessions.begin(text("srt_one"), of(1));
        for _ in 0..SESSIONS_MAX {
            sessions.begin(text("srt_two"), of(1));
        }
        assert!(sessions.find(&first, false).is_some(), "one person ended another's session");
        assert!(sessions.find(&second, false).is_none());
        assert_eq!(sessions.0.lock().len(), 1 + SESSIONS_PER_PERSON_MAX);
        for person in 0..SESSIONS_MAX {
            sessions.begin(text("srt_two"), of(2 + person));
        }
        assert!(sessions.find(&first, false).is_none());
        assert_eq!(sessions.0.lock().len(), SESSIONS_MAX);
    }

    #[test]
    fn the_same_credentials_prove_who_it_is_and_others_do_not() {
        let session =
            ConsoleSession::new(text("AKIA1.secret"), WhoAmIResponse::default(), Instant::now());
        assert!(session.reauthenticate("AKIA1.secret") && session.reauthenticate("secret"));
        assert!(
            !session.reauthenticate("AKIA1")
                && !session.reauthenticate("")
                && !session.reauthenticate("secre")
        );
    }
}
