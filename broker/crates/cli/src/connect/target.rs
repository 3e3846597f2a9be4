//! Which cluster a command acts on, where its address came from, and what says otherwise.

use std::fmt;
use std::sync::Once;

use super::{CONFIG_VARIABLE, ClientArgs, DEFAULT_SERVER, PROFILE_VARIABLE, SERVER_VARIABLE, SERVERS, variable};
use crate::table::escape;
use crate::{exit, parse, profile};

/// Where an address comes from.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    Flag,
    Variable,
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
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (from {})", self.servers, self.source)
    }
}

fn share_a_broker(one: &str, other: &str) -> bool {
    let [one, other] = [one, other]
        .map(|list| parse::addresses(&list.to_lowercase().replace("localhost", "127.0.0.1")).unwrap_or_default());
    one.iter().any(|address| other.contains(address))
}

impl Target {
    /// `configured` is the `bootstrap.servers` of the client properties.
    pub(super) fn of(args: &ClientArgs, configured: Option<&String>) -> anyhow::Result<Self> {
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
            (properties, configured.cloned()),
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
        overruled.retain(|(_, other)| !share_a_broker(&servers, other));
        let refusal = if overruled.iter().any(|(other, _)| *other == Source::Property) {
            Some(format!("{source} overrules -X {SERVERS}; name the cluster with -b alone"))
        } else if let Some(name) = active.filter(|_| source == Source::Default) {
            Some(format!("profile {name} has no {SERVERS}; save it again with -b and --update"))
        } else {
            let is_empty = std::env::var_os(PROFILE_VARIABLE).is_some_and(|name| name.is_empty());
            (is_empty && !is_by_flag).then(|| format!("{PROFILE_VARIABLE} is empty; name a profile, or unset it"))
        };
        Ok(Self { servers, source, overruled, refusal, warned: Once::new() })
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
                eprintln!("goatq: warning: {}", escape(&format!("using {self}, not {servers} (from {source})")));
            }
        });
    }

    /// Comes before a destructive step. Warns of every disagreement.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        self.warn();
        self.refusal.as_ref().map_or(Ok(()), |reason| Err(exit::usage(format!("refusing to change {self}: {reason}"))))
    }
}
