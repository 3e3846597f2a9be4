//! Names the source's broker settings and plugins that have no equivalent in goatQ.

use goatq_config::key::{Key, Kind, Status, Valid};
use goatq_config::{check, overrides, table};
use goatq_protocol::message::describe_configs::DescribeConfigsResourceResult;

use super::create::note;
use super::safety::is_explicit;

/// What takes the place of a plugin, by a part of its key.
const REPLACEMENTS: [(&str, &str); 6] = [
    (".policy.", "Limit who may create and alter topics with `goatq acl create`."),
    ("authorizer.", "If its rules are not ACLs, enter them with `goatq acl create`."),
    (".quota.callback.", "Set fixed quotas with `goatq quota set`."),
    ("principal.builder.", "Map the names with rules: see `goatq config explain ssl.principal.mapping.rules`."),
    (".callback.handler.", "Create its users with `goatq user create`, or use the built-in OAUTHBEARER or GSSAPI."),
    ("sasl.login.class", "Use a built-in login module: see `goatq config explain sasl.jaas.config`."),
];

/// Returns a line for each such setting that the source's operator has set. Those without effect come last.
pub(crate) fn list(configs: &[DescribeConfigsResourceResult]) -> Vec<String> {
    let mut refused = Vec::new();
    let mut ignored = Vec::new();
    let mut unknown = Vec::new();
    for config in configs.iter().filter(|config| is_explicit(config)) {
        let name = &*config.name;
        let Some(key) = overrides::definition(name) else {
            match table::former_key(name) {
                Some(advice) => ignored.push(format!("{name}: has no effect here. {advice}")),
                None if name.starts_with("zookeeper.") => {}
                None => unknown.push(name),
            }
            continue;
        };
        let value = config.value.as_deref();
        if key.kind == Kind::Password || value.is_some_and(|value| check::is_default(key, value)) {
            continue;
        }
        let setting = value.map_or_else(|| name.to_owned(), |value| format!("{name}={value:.200}"));
        let is_valid = value.map_or(key.kind != Kind::Class, |value| check::check(key, value).is_ok());
        let is_built_in = key.kind == Kind::Class && key.valid != Valid::Any;
        if key.status == Status::Refused || !is_valid {
            refused.push(format!("{setting}: NOT SUPPORTED. {} {}", key.doc, replacement(key)));
        } else if key.status == Status::Inert && !is_built_in {
            ignored.push(format!("{setting}: has no effect here. {}", key.doc));
        }
    }
    refused.sort();
    ignored.sort();
    unknown.sort_unstable();
    let remedy = "`goatq config check` on the source's file says what to do with each";
    refused.extend(note("keys of plugins or other Kafka releases", &unknown, remedy));
    refused.extend(ignored);
    refused
}

fn replacement(key: &Key) -> String {
    match REPLACEMENTS.iter().find(|(part, _)| key.name.contains(*part)) {
        Some((_, advice)) => (*advice).to_owned(),
        None => format!("`goatq config explain {}` shows what it accepts.", key.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(name: &str, value: &str, config_source: i8) -> String {
        let value = Some(value.into());
        list(&[DescribeConfigsResourceResult { name: name.into(), value, config_source, ..Default::default() }])
            .concat()
    }

    #[test]
    fn plugins_and_ignored_keys_are_named_if_they_are_set() {
        for (name, value, advice) in [
            ("create.topic.policy.class.name", "example.Policy", "goatq acl create"),
            ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer", "StandardAuthorizer"),
            ("listener.name.a.plain.sasl.server.callback.handler.class", "example.Ldap", "goatq user create"),
            ("metric.reporters", "example.Reporter", "/metrics"),
            ("quota.producer.default", "5", "goatq quota set"),
            ("example.url", "x", "goatq config check"),
        ] {
            let found = lines(name, value, 4);
            assert!(found.contains(name) && found.contains(advice), "{name}: {found}");
            assert_eq!(lines(name, value, 5), "");
        }
        assert_eq!(lines("num.partitions", "3", 4), "");
    }
}
