//! One execution of a scenario: its random numbers, resource names, clients and findings.

use std::cell::{RefCell, RefMut};
use std::fmt::{self, Debug};

use anyhow::{Context, Result};
use bytestring::ByteString;
use goatq_protocol::wire::Request;
use goatq_protocol::{ApiKey, Uuid};
use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::compare::Difference;
use crate::connection::Connection;
use crate::ids::IdMap;
use crate::principal::connect_user;
use crate::report::{Example, Finding};
use crate::run::Run;
use crate::value::Value;

/// The start of the resource names of every sequence.
const NAME_MARKER: &str = "seq-";

/// A principal with one connection to each server. It reconnects after a server closes the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Client(usize);

/// The super user.
pub const ADMIN: Client = Client(0);
/// The super user on separate connections, so that setup works while a request of [`ADMIN`] is in flight.
pub(crate) const SETUP: Client = Client(1);

#[derive(Default)]
struct Session {
    /// `None` is the super user.
    user: Option<ByteString>,
    connections: Option<[Connection; 2]>,
}

/// Ends a sequence whose servers may no longer hold the same state. The cause has been recorded.
#[derive(Debug)]
pub(crate) struct Diverged;

impl fmt::Display for Diverged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the servers diverged")
    }
}

/// What a scenario works with. Every pair in this crate is ordered Kafka, goatQ.
pub struct Sequence<'r> {
    pub(crate) run: &'r Run,
    pub(crate) scenario: &'static str,
    seed: u64,
    prefix: String,
    rng: RefCell<StdRng>,
    sessions: RefCell<Vec<Session>>,
    pub(crate) ids: RefCell<IdMap>,
    pub(crate) users: RefCell<Vec<ByteString>>,
}

impl<'r> Sequence<'r> {
    pub(crate) fn new(run: &'r Run, scenario: &'static str, seed: u64, namespace: u32) -> Self {
        Self {
            run,
            scenario,
            seed,
            prefix: format!("{NAME_MARKER}{namespace:08x}-"),
            rng: StdRng::seed_from_u64(seed).into(),
            sessions: vec![Session::default(), Session::default()].into(),
            ids: RefCell::default(),
            users: RefCell::default(),
        }
    }

    /// Returns a resource name that no other sequence uses or sees in listings. `name("")` is the common prefix.
    pub fn name(&self, suffix: &str) -> ByteString {
        format!("{}{suffix}", self.prefix).into()
    }

    /// Draws a number.
    pub fn range<T: SampleUniform>(&self, range: impl SampleRange<T>) -> T {
        self.rng.borrow_mut().random_range(range)
    }

    /// Returns true in `percent` of 100 calls.
    pub fn chance(&self, percent: u32) -> bool {
        self.range(0..100) < percent
    }

    /// Draws one of `choices`.
    pub fn pick<T: Clone>(&self, choices: &[T]) -> T {
        choices[self.range(0..choices.len())].clone()
    }

    /// Returns `usual` nine times in ten, and otherwise one of `boundaries`.
    pub fn mostly<T: Clone>(&self, usual: T, boundaries: &[T]) -> T {
        if self.chance(90) { usual } else { self.pick(boundaries) }
    }

    /// Draws a length and builds that many elements.
    pub fn several<T>(&self, count: impl SampleRange<usize>, element: impl FnMut() -> T) -> Vec<T> {
        std::iter::repeat_with(element).take(self.range(count)).collect()
    }

    /// Draws a UUID that neither server knows.
    pub fn uuid(&self) -> Uuid {
        Uuid::from_random(self.rng.borrow_mut().random())
    }

    /// Draws one of the versions of `R` that goatQ advertises and that can be encoded.
    pub fn version<R: Request>(&self) -> i16 {
        let [_, goatq] = &self.run.servers;
        let versions = goatq.advertised.get(&R::KEY).unwrap_or(&R::VERSIONS).from(R::VERSIONS.min);
        self.range(versions.min..=versions.max)
    }

    /// Returns a client with the principal of `client` and connections of its own.
    pub fn connect(&self, client: Client) -> Client {
        let user = self.sessions.borrow()[client.0].user.clone();
        self.add_client(user)
    }

    /// Closes the client's connections. Its next request opens new ones.
    pub fn disconnect(&self, client: Client) {
        self.sessions.borrow_mut()[client.0].connections = None;
    }

    /// Returns the client's user name, without `User:`.
    pub fn user_name(&self, client: Client) -> ByteString {
        self.sessions.borrow()[client.0].user.clone().unwrap_or_else(|| "admin".into())
    }

    /// Runs `dialogue` on a new, unauthenticated connection to each server and compares what it returns, as the field
    /// `outcome` of its first request. For exchanges whose bytes depend on the server, such as SCRAM.
    pub fn compare_dialogue<T: Debug>(
        &self,
        case: &'static str,
        dialogue: impl Fn(&mut Connection) -> Result<T>,
    ) -> Result<()> {
        let [mut kafka, mut goatq] = [self.run.servers[0].connect()?, self.run.servers[1].connect()?];
        let [expected, actual] = [dialogue(&mut kafka)?, dialogue(&mut goatq)?].map(|outcome| format!("{outcome:?}"));
        for &(api, version) in &goatq.sent {
            self.run.report.lock().count_request(self.scenario, api, version, &[]);
        }
        let &(api, version) = goatq.sent.first().context("the dialogue sent no request")?;
        let transcript = || format!("{case}: {:?}\n  Kafka: {expected}\n  goatQ: {actual}", goatq.sent);
        self.trace(transcript);
        if expected != actual {
            self.record(api, version, &[case], &Difference::new("outcome", &expected, &actual), transcript);
        }
        Ok(())
    }

    pub(crate) fn add_client(&self, user: Option<ByteString>) -> Client {
        let mut sessions = self.sessions.borrow_mut();
        sessions.push(Session { user, connections: None });
        Client(sessions.len() - 1)
    }

    pub(crate) fn connections(&self, client: Client) -> Result<RefMut<'_, [Connection; 2]>> {
        let mut session = RefMut::map(self.sessions.borrow_mut(), |sessions| &mut sessions[client.0]);
        let connections = match (session.connections.take(), &session.user, &self.run.servers) {
            (Some(open), ..) => open,
            (None, Some(user), [kafka, goatq]) => [connect_user(kafka, user)?, connect_user(goatq, user)?],
            (None, None, [kafka, goatq]) => [kafka.connect_admin()?, goatq.connect_admin()?],
        };
        Ok(RefMut::map(session, |session| session.connections.insert(connections)))
    }

    /// Removes the resources of other sequences from a response. Returns whether `value` itself is one.
    pub(crate) fn remove_foreign(&self, field: &str, value: &mut Value) -> bool {
        match value {
            Value::Text(text) => {
                text.trim_start_matches("User:").starts_with(NAME_MARKER) && !text.contains(&self.prefix)
            }
            Value::Struct(fields) => fields.iter_mut().any(|(name, value)| self.remove_foreign(name, value)),
            Value::Array(elements) => {
                let count = elements.len();
                elements.retain_mut(|element| !self.remove_foreign(field, element));
                // A quota belongs to its entity, and an ACL resource is listed only for the sake of its ACLs.
                elements.len() < count && (field == "entity" || (field == "acls" && elements.is_empty()))
            }
            _ => false,
        }
    }

    /// Reports a difference. Returns whether it is intended.
    pub(crate) fn record(
        &self,
        api: ApiKey,
        version: i16,
        cases: &[&str],
        difference: &Difference,
        transcript: impl FnOnce() -> String,
    ) -> bool {
        if let Some(row) = self.run.intended.iter().find(|row| row.covers(api, version, cases, difference)) {
            self.run.report.lock().matched_rows.insert(row.line);
            return true;
        }
        let summary = format!("{}: Kafka {:.200}, goatQ {:.200}", difference.path, difference.kafka, difference.goatq);
        self.trace(|| format!("  DIFFERENCE {summary}"));
        let example = || self.example(&format!("{summary}\n{}", transcript()));
        self.run.report.lock().add(Finding::of(api, difference), Some(version), example);
        false
    }

    /// Reports that the scenario could not go on.
    pub(crate) fn record_failure(&self, error: &anyhow::Error) {
        let message = format!("{error:#}").replace(&self.prefix, "~");
        let finding = Finding(format!("{} failed: {message:.80}", self.scenario));
        self.run.report.lock().add(finding, None, || self.example(&message));
    }

    fn example(&self, text: &str) -> Example {
        Example { scenario: self.scenario, seed: self.seed, text: text.replace(&self.prefix, "~") }
    }

    /// Prints a line during a replay.
    pub(crate) fn trace(&self, line: impl FnOnce() -> String) {
        if self.run.is_replay {
            println!("{}", line().replace(&self.prefix, "~"));
        }
    }
}
