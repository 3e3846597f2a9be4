//! Host name lookups, for the whole process.
//!
//! The system's resolver blocks its thread for as long as the name server is silent, and cannot be interrupted. So
//! lookups have threads of their own, which no other work shares and no exit waits for. Callers that ask for the same
//! name share one lookup, so retries add no threads. Nothing is served from a cache: each lookup asks the system.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use tokio::sync::watch;

/// Further lookups wait for one of these threads.
const MAX_THREADS: usize = 64;
/// Beyond this, the name that has gone longest without a lookup is forgotten.
const MAX_NAMES: usize = 4096;
/// How glibc describes `EAI_AGAIN`. The standard library passes on only the text.
const NO_ANSWER: &str = "Temporary failure in name resolution";

static SYSTEM: LazyLock<Arc<Resolver>> =
    LazyLock::new(|| Resolver::new(|host| Ok((host, 0).to_socket_addrs()?.collect())));

/// Returns at least one address of a host name or IP address. Only the system's own timeouts limit the wait.
///
/// # Errors
/// Fails if the name is unknown, or the name server does not answer.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let mut addresses = SYSTEM.resolve(host).await?;
    addresses.iter_mut().for_each(|address| address.set_port(port));
    Ok(addresses)
}

/// Returns what a name last resolved to, while its latest lookup is unfinished or has failed.
pub fn stale(host: &str) -> Option<Stale> {
    SYSTEM.stale(host)
}

/// The last addresses of a name that does not resolve now.
#[derive(Debug, PartialEq, Eq)]
pub struct Stale {
    /// At least one.
    pub addresses: Vec<IpAddr>,
    /// Whether the name server has since denied the name, as opposed to not answering.
    pub is_denied: bool,
}

/// The addresses, or the system's message.
type Outcome = Result<Vec<SocketAddr>, String>;
type SystemLookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

#[derive(Default)]
struct Name {
    /// From the last lookup that succeeded.
    addresses: Vec<IpAddr>,
    has_failed: bool,
    is_denied: bool,
    /// Tells the callers that wait for the unfinished lookup.
    unfinished: Option<watch::Sender<Option<Outcome>>>,
    /// The number of its latest lookup.
    lookup: u64,
}

#[derive(Default)]
struct State {
    names: BTreeMap<String, Name>,
    /// The lookups that wait for a thread. Each has an entry in `names`.
    waiting: VecDeque<String>,
    threads: usize,
    lookups: u64,
}

impl State {
    fn make_room(&mut self) -> io::Result<()> {
        if self.names.len() >= MAX_NAMES {
            let idle = self.names.iter().filter(|(_, name)| name.unfinished.is_none());
            let oldest = idle.min_by_key(|(_, name)| name.lookup).map(|(host, _)| host.clone());
            let full = || io::Error::other(format!("{MAX_NAMES} other names wait for the name server"));
            self.names.remove(&oldest.ok_or_else(full)?);
        }
        Ok(())
    }
}

struct Resolver {
    system: Box<SystemLookup>,
    state: Mutex<State>,
}

impl Resolver {
    fn new(system: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { system: Box::new(system), state: Mutex::default() })
    }

    async fn resolve(self: &Arc<Self>, host: &str) -> io::Result<Vec<SocketAddr>> {
        let mut receiver = self.begin(host)?;
        let outcome = receiver.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
        outcome.ok_or(io::ErrorKind::Interrupted)?.map_err(io::Error::other)
    }

    /// Starts a lookup, or joins the unfinished one.
    fn begin(self: &Arc<Self>, host: &str) -> io::Result<watch::Receiver<Option<Outcome>>> {
        let mut state = self.state.lock();
        match state.names.get(host) {
            Some(Name { unfinished: Some(sender), .. }) => return Ok(sender.subscribe()),
            Some(_) => {}
            None => state.make_room()?,
        }
        if state.threads < MAX_THREADS {
            let resolver = Arc::clone(self);
            std::thread::Builder::new().name("lookup".to_owned()).spawn(move || resolver.work())?;
            state.threads += 1;
        }
        state.waiting.push_back(host.to_owned());
        state.lookups += 1;
        let lookup = state.lookups;
        let name = state.names.entry(host.to_owned()).or_default();
        name.lookup = lookup;
        Ok(name.unfinished.insert(watch::Sender::new(None)).subscribe())
    }

    fn work(&self) {
        while let Some(host) = self.next_or_retire() {
            let outcome = match (self.system)(&host) {
                Ok(addresses) if addresses.is_empty() => Err("the name has no address".to_owned()),
                outcome => outcome.map_err(|error| error.to_string()),
            };
            self.finish(&host, outcome);
        }
    }

    fn next_or_retire(&self) -> Option<String> {
        let mut state = self.state.lock();
        let host = state.waiting.pop_front();
        if host.is_none() {
            state.threads -= 1;
        }
        host
    }

    fn finish(&self, host: &str, outcome: Outcome) {
        let mut state = self.state.lock();
        let Some(name) = state.names.get_mut(host) else { return };
        let has_resolved_until_now = !name.has_failed && !name.addresses.is_empty();
        name.has_failed = outcome.is_err();
        match &outcome {
            Ok(addresses) => {
                name.addresses = addresses.iter().map(SocketAddr::ip).collect();
                name.is_denied = false;
            }
            Err(error) => name.is_denied |= !error.ends_with(NO_ANSWER),
        }
        let callers = name.unfinished.take();
        drop(state);
        if has_resolved_until_now && let Err(error) = &outcome {
            tracing::warn!(
                host,
                error,
                "a host name has stopped resolving; check the name server if the host still exists"
            );
        }
        if let Some(callers) = callers {
            callers.send_replace(Some(outcome));
        }
    }

    fn stale(&self, host: &str) -> Option<Stale> {
        let state = self.state.lock();
        let name = state.names.get(host)?;
        let is_stale = !name.addresses.is_empty() && (name.has_failed || name.unfinished.is_some());
        is_stale.then(|| Stale { addresses: name.addresses.clone(), is_denied: name.is_denied })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn address() -> SocketAddr {
        SocketAddr::from(([192, 0, 2, 1], 0))
    }

    /// Returns a resolver whose lookups each wait for an outcome from the sender, except those of the name `quick`.
    fn scripted() -> (Arc<Resolver>, mpsc::Sender<Outcome>) {
        let (sender, receiver) = mpsc::channel::<Outcome>();
        let receiver = Mutex::new(receiver);
        let resolver = Resolver::new(move |host| match host {
            "quick" => Ok(vec![address()]),
            _ => receiver.lock().recv().map_err(io::Error::other)?.map_err(io::Error::other),
        });
        (resolver, sender)
    }

    #[tokio::test]
    async fn callers_share_a_hanging_lookup_and_other_names_pass_it() {
        let (resolver, outcomes) = scripted();
        let callers: Vec<_> = (0..1000).map(|_| resolver.begin("hanging").unwrap()).collect();
        assert_eq!(resolver.state.lock().threads, 1);
        assert_eq!(resolver.resolve("quick").await.unwrap(), [address()]);
        outcomes.send(Ok(vec![address()])).unwrap();
        for mut caller in callers {
            assert_eq!(*caller.wait_for(Option::is_some).await.unwrap(), Some(Ok(vec![address()])));
        }
    }

    #[tokio::test]
    async fn threads_and_names_are_bounded() {
        let (resolver, outcomes) = scripted();
        let callers: Vec<_> = (0..MAX_NAMES).map(|number| resolver.begin(&format!("host{number}")).unwrap()).collect();
        assert_eq!(resolver.state.lock().threads, MAX_THREADS);
        resolver.resolve("quick").await.unwrap_err();
        drop(outcomes);
        for mut caller in callers {
            caller.wait_for(Option::is_some).await.unwrap();
        }
        resolver.resolve("quick").await.unwrap();
        assert_eq!(resolver.state.lock().names.len(), MAX_NAMES);
    }

    #[tokio::test]
    async fn a_name_is_stale_from_the_start_of_a_lookup_until_one_succeeds() {
        let (resolver, outcomes) = scripted();
        let stale = |is_denied| Some(Stale { addresses: vec![address().ip()], is_denied });
        let steps = [
            (Err("unknown".to_owned()), None),
            (Ok(vec![address()]), None),
            (Err(NO_ANSWER.to_owned()), stale(false)),
            (Ok(Vec::new()), stale(true)),
            (Err(NO_ANSWER.to_owned()), stale(true)),
            (Ok(vec![address()]), None),
        ];
        for (outcome, expected) in steps {
            outcomes.send(outcome).unwrap();
            resolver.resolve("host").await.ok();
            assert_eq!(resolver.stale("host"), expected);
        }
        resolver.begin("host").unwrap();
        assert_eq!(resolver.stale("host"), stale(false));
    }
}
