//! Variables by which a user may have meant to choose the cluster, and which have no effect.

use super::properties::{resembles, resembles_address};
use super::target::share_a_broker;
use super::{CONFIG_VARIABLE, PROFILE_VARIABLE, SERVER_VARIABLE, warn};

const PREFIX: &str = "GOATQ_";
const VARIABLES: [&str; 3] = [SERVER_VARIABLE, CONFIG_VARIABLE, PROFILE_VARIABLE];
/// These belong to other programs, so only a destructive command mentions them.
pub(super) const FOREIGN_ADDRESSES: [&str; 3] = ["RPK_BROKERS", "KAFKA_BROKERS", "KAFKA_BOOTSTRAP_SERVERS"];

/// Returns the variable of which this one is a misspelling.
fn intended(name: &str) -> Option<&'static str> {
    if VARIABLES.contains(&name) {
        return None;
    }
    let name = name.to_uppercase();
    let rest = name.strip_prefix(PREFIX)?;
    if rest == "BOOTSTRAP" || resembles_address(rest) {
        return Some(SERVER_VARIABLE);
    }
    VARIABLES.into_iter().find(|known| resembles(rest, &known[PREFIX.len()..]))
}

/// Warns of misspelled variables. Returns one that names other brokers than `servers`.
pub(super) fn check_spelling(servers: &str) -> Option<String> {
    let mut address = None;
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        let Some(known) = intended(&name) else { continue };
        let value = value.to_string_lossy();
        // A script's own `GOATQ_BROKERS=3` is a count.
        if value.bytes().all(|byte| byte.is_ascii_digit()) || share_a_broker(servers, &value) {
            continue;
        }
        warn(&format!("ignoring the variable {name}; did you mean {known}?"));
        if known == SERVER_VARIABLE {
            address = Some(name.into_owned());
        }
    }
    address
}

pub(super) fn is_empty(name: &str) -> bool {
    std::env::var_os(name).is_some_and(|value| value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variables_of_nodes_and_of_kubernetes_are_no_misspellings() {
        for name in ["GOATQ_BOOTSTRAP", "GOATQ_BOOTSTRAP_SERVERS", "GOATQ_BROKERS", "goatq_bootstrap_server"] {
            assert_eq!(intended(name), Some(SERVER_VARIABLE), "{name}");
        }
        assert_eq!(intended("GOATQ_PROFIL"), Some(PROFILE_VARIABLE));
        assert_eq!(["GOATQ_NUM_BROKERS", "GOATQ_SOURCE_BOOTSTRAP_SERVERS"].map(intended), [None; 2]);
        let settings = goatq_config::table::broker_keys().map(|key| key.name.replace('.', "_"));
        let others = ["CONFIG", "PROFILE", "PORT", "BOOTSTRAP_PORT", "BROKER_PORT", "BOOTSTRAP_SERVICE_HOST"];
        for name in settings.chain(others.map(str::to_owned)) {
            assert_eq!(intended(&format!("{PREFIX}{name}")), None, "{name}");
        }
    }
}
