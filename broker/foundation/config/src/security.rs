//! Authentication, encryption and authorization settings.

use std::path::PathBuf;

use goatq_auth::authorizer::AccessConfig;
use goatq_auth::tls::KeyStore;
use goatq_auth::{Secret, SecurityConfig};

use super::build::{BuildResult, ConfigBuilder};
use super::sasl::{JAAS, MECHANISMS, inline_modules, listed_users, own_user};

impl ConfigBuilder<'_> {
    pub(super) fn security_config(&self) -> BuildResult<SecurityConfig> {
        let mut config = SecurityConfig {
            mechanisms: self.layers.list(MECHANISMS).filter_map(|name| name.parse().ok()).collect(),
            failure_delay: self.ms("connection.failed.authentication.delay.ms")?,
            key_store: self.key_store(),
            access: self.access()?,
            ..SecurityConfig::default()
        };
        for module in inline_modules(&self.text(JAAS).unwrap_or_default())? {
            match &*module.class {
                "PlainLoginModule" => config.plain_users.extend(listed_users(&module)),
                "ScramLoginModule" => config.first_user = own_user(&module).or(config.first_user),
                _ => {}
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
            let key = self.text("ssl.keystore.key")?;
            let chain = self.text("ssl.keystore.certificate.chain")?;
            Some(KeyStore::Text(Secret(format!("{key}\n{chain}"))))
        })
    }
}
