//! Which cluster a command acts on, where its address came from, and what says otherwise.

use std::fmt;
use std::sync::Once;

use goatq_security::Properties;

use super::environment::{self, FOREIGN_ADDRESSES};
use super::properties::is_unread_address;
use super::{CONFIG_VARIABLE, ClientArgs, DEFAULT_SERVER, PROFILE_VARIABLE, SERVER_VARIABLE, SERVERS, variable, warn};
use crate::table::escape;
use crate::{exit, parse, profile};

/// Where an address comes from.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    Flag,
    Variable,
    ForeignVariable(&'static str),
    Property,
    FileOfFlag,
    FileOfVariable,
    Profile(String),
    Default,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag => f.write_str("-b"),
            Self::Variable => f.write_str(SERVER_VARIABLE),
            Self::ForeignVariable(name) => f.write_str(name),
            Self::Property => write!(f, "-X {SERVERS}"),
            Self::FileOfFlag => f.write_str("--command-config"),
            Self::FileOfVariable => f.write_str(CONFIG_VARIABLE),
            Self::Profile(name) => write!(f, "profile {name}"),
            Self::Default => f.write_str("the default"),
        }
    }
}

#[derive(Debug)]
pub(super) struct Target {
    servers: String,
    source: Source,
    /// The other sources that name none of these brokers.
    overruled: Vec<(Source, String)>,
    /// Why a destructive command must not run.
    refusal: Option<String>,
    warned: Once,
    announced: Once,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (from {})", self.servers, self.source)
    }
}

pub(super) fn share_a_broker(one: &str, other: &str) -> bool {
    let [one, other] = [one, other]
        .map(|list| parse::addresses(&list.to_lowercase().replace("localhost", "127.0.0.1")).unwrap_or_default());
    one.iter().any(|address| other.contains(address))
}

/// Warns if a command falls back to a default although a variable is set.
fn warn_of_unused_variables(args: &ClientArgs, source: &Source) {
    if variable(PROFILE_VARIABLE).is_some() {
        if args.command_config.is_some() {
            warn(&format!("ignoring {PROFILE_VARIABLE}, because --command-config replaces a profile"));
        }
    } else if *source != Source::FileOfVariable {
        for name in [SERVER_VARIABLE, CONFIG_VARIABLE].into_iter().filter(|name| environment::is_empty(name)) {
            warn(&format!("{name} is empty, so the address comes from {source}"));
        }
    }
}

impl Target {
    pub(super) fn of(args: &ClientArgs, configured: &Properties) -> anyhow::Result<Self> {
        let active = args.active_profile()?;
        let properties = match &active {
            _ if args.has_servers_property() => Source::Property,
            Some(name) => Source::Profile(name.clone()),
            None if args.command_config.is_some() => Source::FileOfFlag,
            None => Source::FileOfVariable,
        };
        let exported = variable(SERVER_VARIABLE);
        let in_order = [
            (Source::Flag, args.bootstrap_server.clone()),
            (Source::Variable, exported.clone().filter(|_| active.is_none())),
            (properties, configured.get(SERVERS).cloned()),
        ];
        let mut named = in_order.into_iter().filter_map(|(source, servers)| Some((source, servers?)));
        let (source, servers) = named.next().unwrap_or((Source::Default, DEFAULT_SERVER.to_owned()));
        let mut overruled: Vec<_> = named.collect();
        let is_by_flag =
            args.profile.is_some() || matches!(source, Source::Flag | Source::Property | Source::FileOfFlag);
        if active.is_some() {
            overruled.extend(exported.map(|servers| (Source::Variable, servers)));
        } else if !is_by_flag {
            overruled.extend(profile::default_servers().map(|(name, servers)| (Source::Profile(name), servers)));
        }
        let mut unread_address = None;
        if !is_by_flag && source != Source::Variable {
            unread_address = environment::check_spelling(&servers);
            let foreign = FOREIGN_ADDRESSES.map(|name| Some((Source::ForeignVariable(name), variable(name)?)));
            overruled.extend(foreign.into_iter().flatten());
            warn_of_unused_variables(args, &source);
        }
        if source == Source::Default {
            let other =
                configured.iter().find(|(key, value)| is_unread_address(key) && !share_a_broker(&servers, value));
            unread_address = unread_address.or(other.map(|(key, _)| key.clone()));
        }
        overruled.retain(|(_, other)| !share_a_broker(&servers, other));
        let refusal = if overruled.iter().any(|(other, _)| *other == Source::Property) {
            Some(format!("{source} overrules -X {SERVERS}; name the cluster with -b alone"))
        } else if let Some(name) = unread_address {
            Some(format!("{name} seems to name another cluster; correct it, or name the cluster with -b"))
        } else if let Some(name) = active.filter(|_| source == Source::Default) {
            Some(format!("profile {name} has no {SERVERS}; save it again with -b and --update"))
        } else {
            let is_empty = environment::is_empty(PROFILE_VARIABLE);
            (is_empty && !is_by_flag).then(|| format!("{PROFILE_VARIABLE} is empty; name a profile, or unset it"))
        };
        Ok(Self { servers, source, overruled, refusal, warned: Once::new(), announced: Once::new() })
    }

    pub(super) fn announce(&self) {
        self.announced.call_once(|| eprintln!("Cluster {}", escape(&self.to_string())));
    }

    /// Warns if the command line loses. That `-b` overrules a file or the environment is the everyday case.
    pub(super) fn warn_if_surprising(&self) {
        let loses = |source| self.overruled.iter().any(|(other, _)| *other == source);
        if loses(Source::Property) || (loses(Source::FileOfFlag) && self.source == Source::Variable) {
            self.warn();
        }
    }

    fn warn(&self) {
        self.warned.call_once(|| {
            for (source, servers) in &self.overruled {
                warn(&format!("using {self}, not {servers} (from {source})"));
            }
        });
    }

    /// Comes before a destructive step. Warns of every disagreement.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        self.warn();
        self.refusal.as_ref().map_or(Ok(()), |reason| Err(exit::usage(format!("refusing to change {self}: {reason}"))))
    }
}
