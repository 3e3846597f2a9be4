//! Authentication, encryption and authorization settings.

use std::path::PathBuf;

use super::build::{BuildResult, ConfigBuilder};
use super::jaas;
use crate::security::Secret;
use crate::security::authorizer::AccessConfig;
use crate::security::tls::KeyStore;

#[doc(hidden)]
pub use crate::security::SecurityConfig;

impl ConfigBuilder<'_> {
    pub(super) fn security_config(&self) -> BuildResult<SecurityConfig> {
        let key = "sasl.enabled.mechanisms";
        let mechanism = |name: &str| name.parse().map_err(|error| self.invalid(key, error));
        let mut config = SecurityConfig {
            mechanisms: self.layers.list(key).map(mechanism).collect::<BuildResult<_>>()?,
            failure_delay: self.ms("connection.failed.authentication.delay.ms")?,
            key_store: self.key_store(),
            access: self.access()?,
            ..SecurityConfig::default()
        };
        let key = "sasl.jaas.config";
        // Errors must not include the value, which contains passwords.
        let redacted_error =
            |why: String| super::check::InvalidValue { key: key.to_owned(), value: "[hidden]".to_owned(), why };
        let modules =
            jaas::parse(&self.text(key).unwrap_or_default()).map_err(|error| redacted_error(error.to_string()))?;
        for module in modules {
            let option = |name: &str| module.options.iter().find(|(given, _)| given == name).map(|(_, value)| value);
            match &*module.class {
                "PlainLoginModule" => {
                    let users = module.options.iter().filter_map(|(name, password)| {
                        Some((name.strip_prefix("user_")?.to_owned(), Secret(password.clone())))
                    });
                    config.plain_users.extend(users);
                }
                "ScramLoginModule" => {
                    let user = option("username").zip(option("password"));
                    let (user, password) =
                        user.ok_or_else(|| redacted_error("username or password is missing".to_owned()))?;
                    config.first_user = Some((user.clone(), Secret(password.clone())));
                }
                other => {
                    return Err(redacted_error(format!(
                        "{other} is not supported; use PlainLoginModule or ScramLoginModule"
                    )));
                }
            }
        }
        Ok(config)
    }

    fn access(&self) -> BuildResult<Option<AccessConfig>> {
        if self.text("authorizer.class.name").is_none() {
            return Ok(None);
        }
        // Semicolon-separated, because certificate distinguished names contain commas.
        let users = self.text("super.users").unwrap_or_default();
        let super_users = users.split(';').map(str::trim).filter(|user| !user.is_empty()).map(str::to_owned).collect();
        let open_without_rules = self.layers.flag("allow.everyone.if.no.acl.found")?;
        Ok(Some(AccessConfig { super_users, open_without_rules }))
    }

    fn key_store(&self) -> Option<KeyStore> {
        let file = self.text("ssl.keystore.location").map(|path| KeyStore::File(PathBuf::from(path)));
        file.or_else(|| {
            let (key, chain) = (self.text("ssl.keystore.key")?, self.text("ssl.keystore.certificate.chain")?);
            Some(KeyStore::Text(Secret(format!("{key}\n{chain}"))))
        })
    }
}
