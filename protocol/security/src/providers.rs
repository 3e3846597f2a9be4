//! Config providers (KIP-421): `${name:[path:]key}` in a value stands for an environment variable, an entry of a
//! properties file, or a file in a directory.
//!
//! As in Kafka, a reference to an undeclared provider stays text, and substituted text is not scanned again. Unlike
//! Kafka, a reference that a declared provider cannot resolve is an error: as text it would be a guessable password.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::reads::reading;
use crate::{Properties, properties};

/// The key that lists the providers, and the prefix of their settings.
pub const PROVIDERS_KEY: &str = "config.providers";

/// Maximum size of a file that is read, and of a value after substitution.
const MAX_BYTES: usize = 4 << 20;

/// A provider or reference that cannot be used. The message holds no resolved value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct ProviderError {
    /// The setting to correct.
    pub key: String,
    /// The cause and the remedy.
    pub reason: String,
}

/// Replaces the references in all values, using the providers that `settings` declare. Blocks.
///
/// # Errors
/// Fails on the first reference that cannot be resolved.
pub fn resolve(settings: &mut Properties) -> Result<(), ProviderError> {
    let providers = Providers::new(settings)?;
    for (key, value) in settings {
        *value = providers.substitute(key, value)?;
    }
    Ok(())
}

/// The declared providers, by name.
#[derive(Debug, Default)]
pub struct Providers(BTreeMap<String, Provider>);

#[derive(Debug)]
enum Provider {
    Environment {
        allowed: Regex,
    },
    File {
        allowed: Vec<PathBuf>,
    },
    Directory {
        allowed: Vec<PathBuf>,
    },
    /// Any other class, which is harmless until a value refers to it.
    Unsupported,
}

impl Providers {
    /// Reads `config.providers` and the `config.providers.NAME.*` settings.
    ///
    /// # Errors
    /// Fails on an invalid parameter.
    pub fn new(settings: &Properties) -> Result<Self, ProviderError> {
        let provider = |name: &str| Ok((name.to_owned(), Provider::new(name, settings)?));
        list(settings.get(PROVIDERS_KEY)).map(provider).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the value of setting `key` with its references replaced. Blocks.
    ///
    /// # Errors
    /// Fails if a reference cannot be resolved or the result exceeds 4 MiB.
    pub fn substitute(&self, key: &str, value: &str) -> Result<String, ProviderError> {
        let error = |reason| ProviderError { key: key.to_owned(), reason };
        let mut result = String::new();
        for piece in value.split_inclusive('}') {
            let reference = piece.strip_suffix('}').and_then(|piece| {
                let (text, reference) = piece.split_once("${")?;
                let (name, target) = reference.split_once(':')?;
                Some((text, reference, self.0.get(name)?, target.split_once(':').unwrap_or(("", target))))
            });
            let Some((text, reference, provider, (path, name))) = reference else {
                result += piece;
                continue;
            };
            result += text;
            result +=
                &provider.get(path, name).map_err(|why| error(format!("cannot resolve ${{{reference}}}: {why}")))?;
            if result.len() > MAX_BYTES {
                return Err(error(format!("the resolved value exceeds {MAX_BYTES} bytes")));
            }
        }
        Ok(result)
    }
}

impl Provider {
    fn new(name: &str, settings: &Properties) -> Result<Self, ProviderError> {
        let allowed_paths = || {
            let key = format!("{PROVIDERS_KEY}.{name}.param.allowed.paths");
            let paths: Vec<_> = list(settings.get(&key)).map(PathBuf::from).collect();
            match paths.iter().find(|path| path.is_relative()) {
                Some(path) => Err(ProviderError { key, reason: format!("{} is not an absolute path", path.display()) }),
                None => Ok(paths),
            }
        };
        let class = settings.get(&format!("{PROVIDERS_KEY}.{name}.class")).map_or("", |class| class.trim());
        Ok(match class.strip_prefix("org.apache.kafka.common.config.provider.").unwrap_or(class) {
            "EnvVarConfigProvider" | "io.strimzi.kafka.EnvVarConfigProvider" => {
                let key = format!("{PROVIDERS_KEY}.{name}.param.allowlist.pattern");
                let pattern = settings.get(&key).map_or(".*", |pattern| pattern.trim());
                let allowed = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
                Self::Environment {
                    allowed: allowed.map_err(|error| ProviderError { key, reason: error.to_string() })?,
                }
            }
            "FileConfigProvider" => Self::File { allowed: allowed_paths()? },
            "DirectoryConfigProvider" => Self::Directory { allowed: allowed_paths()? },
            _ => Self::Unsupported,
        })
    }

    fn get(&self, path: &str, name: &str) -> io::Result<String> {
        let fail = io::Error::other::<&str>;
        match self {
            Self::Unsupported => Err(fail(
                "the provider's class must be Kafka's EnvVarConfigProvider, FileConfigProvider or \
                 DirectoryConfigProvider",
            )),
            Self::Environment { .. } if !path.is_empty() => Err(fail("an environment variable takes no path")),
            Self::Environment { allowed } if !allowed.is_match(name) => {
                Err(fail("the name does not match the provider's allowlist.pattern"))
            }
            Self::Environment { .. } => std::env::var(name).map_err(|_| fail("the variable is unset or not UTF-8")),
            _ if path.is_empty() => Err(fail("expected ${provider:path:key}")),
            Self::File { allowed } => {
                let entries = properties::parse(&read_file(&check_path(Path::new(path), allowed)?)?);
                entries.map_err(io::Error::other)?.remove(name).ok_or_else(|| fail("the file has no such key"))
            }
            Self::Directory { .. } if name.contains('/') => Err(fail("the key must be a file name without a slash")),
            Self::Directory { allowed } => {
                let content = read_file(&check_path(&Path::new(path).join(name), allowed)?)?;
                goatq_text::encoding::decode(&content).map_err(io::Error::other)
            }
        }
    }
}

fn list(value: Option<&String>) -> impl Iterator<Item = &str> {
    value.into_iter().flat_map(|value| value.split(',')).map(str::trim).filter(|item| !item.is_empty())
}

/// Resolves links and checks that the result is a regular file below an allowed path. An empty list allows all paths.
fn check_path(path: &Path, allowed: &[PathBuf]) -> io::Result<PathBuf> {
    let _reading = reading(path.display());
    let path = path.canonicalize()?;
    if !allowed.is_empty() && !allowed.iter().any(|root| root.canonicalize().is_ok_and(|root| path.starts_with(root))) {
        return Err(io::Error::other("the file is outside the provider's allowed.paths"));
    }
    if path.is_file() { Ok(path) } else { Err(io::Error::other("not a regular file")) }
}

/// Reads a file of settings or secrets. Blocks.
///
/// # Errors
/// Fails if the file cannot be read or exceeds 4 MiB.
#[expect(clippy::disallowed_methods, reason = "settings are not in a log directory")]
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let _reading = reading(path.display());
    let mut content = Vec::new();
    std::fs::File::open(path)?.take(MAX_BYTES as u64 + 1).read_to_end(&mut content)?;
    if content.len() > MAX_BYTES {
        Err(io::Error::other(format!("larger than {MAX_BYTES} bytes")))
    } else {
        Ok(content)
    }
}
