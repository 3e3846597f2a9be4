//! Reads the settings and files that a TLS context is built from, and rebuilds the context when they change.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use goatq_text::encoding;
use parking_lot::{Mutex, MutexGuard};

use super::TlsError;
use super::store::Certificates;
use crate::Properties;
use crate::reads::reading;

/// Settings that can supply the private key. Of each list, the first that is set applies.
pub(super) const KEY: &[&str] = &["ssl.keystore.location", "ssl.keystore.key", "ssl.key.location", "ssl.key.pem"];
/// Settings that can supply the certificate chain, if it is not stored with the key.
pub(super) const CHAIN: &[&str] =
    &["ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem"];
/// Settings that can supply the trusted certificates.
pub(super) const TRUST: &[&str] =
    &["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"];

/// The largest store. A bundle of all public CAs takes about 250 KiB.
const MAX_STORE_BYTES: usize = 8 << 20;

/// The content of a store, and the setting that supplied it.
#[derive(PartialEq, Eq)]
pub(super) struct Source {
    pub(super) key: &'static str,
    path: Option<String>,
    pub(super) bytes: Vec<u8>,
}

impl Source {
    /// Returns an error about this store that asks the operator to correct `key`.
    pub(super) fn blame(&self, key: &'static str, reason: impl fmt::Display) -> TlsError {
        TlsError::new(key, format_args!("{} {reason}", self.path.as_deref().unwrap_or("the PEM text")))
    }

    /// Returns an error about the content.
    pub(super) fn error(&self, reason: impl fmt::Display) -> TlsError {
        self.blame(self.key, reason)
    }
}

/// Everything that determines a context. Comparing content detects files that change without a new modification time,
/// such as those behind the symbolic links of a Kubernetes volume.
#[derive(PartialEq, Eq)]
pub(super) struct Inputs {
    properties: Properties,
    sources: BTreeMap<&'static str, Source>,
    /// The system's CAs, for a client without a trust store.
    pub(super) system: Certificates,
}

impl Inputs {
    pub(super) fn read(properties: &Properties) -> Result<Self, TlsError> {
        let mut inputs = Self { properties: properties.clone(), sources: BTreeMap::new(), system: Vec::new() };
        for key in ["ssl.keystore.type", "ssl.truststore.type"] {
            if inputs.get(key).is_some_and(|kind| kind.eq_ignore_ascii_case("PKCS11")) {
                return Err(TlsError::new(key, "PKCS11 tokens are not supported; use a PEM, PKCS12 or JKS file"));
            }
        }
        for keys in [KEY, CHAIN, TRUST] {
            let Some((key, value)) = keys.iter().find_map(|key| Some((*key, inputs.get(key)?))) else { continue };
            // This is librdkafka's name for the system's CAs.
            if (key, value) == ("ssl.ca.location", "probe") {
                continue;
            }
            let path = key.ends_with(".location").then(|| value.to_owned());
            let bytes = match &path {
                None => value.as_bytes().to_vec(),
                Some(path) if path.contains("-----BEGIN") => {
                    return Err(TlsError::new(key, "must be a path, but contains PEM text"));
                }
                Some(path) => read_store(Path::new(path), key == "ssl.ca.location")
                    .map_err(|error| TlsError::new(key, format_args!("{path} cannot be read: {error}")))?,
            };
            inputs.sources.insert(key, Source { key, path, bytes });
        }
        Ok(inputs)
    }

    /// Like [`Self::read`], and falls back on the system's CAs.
    pub(super) fn read_for_client(properties: &Properties) -> Result<Self, TlsError> {
        let mut inputs = Self::read(properties)?;
        if inputs.source(TRUST).is_none() {
            let _reading = reading("the system's CA bundle");
            inputs.system = rustls_native_certs::load_native_certs().certs;
        }
        Ok(inputs)
    }

    /// Returns a trimmed value, which may be empty.
    pub(super) fn raw(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|value| value.trim())
    }

    /// Returns a trimmed value, unless it is empty.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.raw(key).filter(|value| !value.is_empty())
    }

    /// Returns the store that one of these settings supplies.
    pub(super) fn source(&self, keys: &[&str]) -> Option<&Source> {
        keys.iter().find_map(|key| self.sources.get(*key))
    }
}

fn read_store(path: &Path, may_be_directory: bool) -> io::Result<Vec<u8>> {
    let _reading = reading(path.display());
    let mut bytes = Vec::new();
    if may_be_directory && path.is_dir() {
        let mut files = path.read_dir()?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        files.sort();
        files.iter().filter(|file| file.is_file()).try_for_each(|file| append_file(file, &mut bytes))?;
    } else {
        append_file(path, &mut bytes)?;
    }
    Ok(bytes)
}

#[expect(clippy::disallowed_methods, reason = "key stores are configuration, outside the log directories")]
fn append_file(path: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    // Opening a pipe could block forever.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut content = Vec::new();
    File::open(path)?.take(MAX_STORE_BYTES as u64 + 1).read_to_end(&mut content)?;
    if bytes.len() + content.len() > MAX_STORE_BYTES {
        return Err(io::Error::other(format!("it is larger than {MAX_STORE_BYTES} bytes")));
    }
    match encoding::decode(&content) {
        Ok(text) => bytes.extend_from_slice(text.as_bytes()),
        // In a directory, the other files would hide that this one has been skipped.
        Err(error) if is_wide_pem(&content) => return Err(io::Error::other(error)),
        // A PKCS12 or JKS store, which is never valid UTF-8, or PEM with comments in Latin-1.
        Err(_) => bytes.extend_from_slice(&content),
    }
    Ok(())
}

/// Returns whether the content has PEM in UTF-16 or UTF-32.
fn is_wide_pem(content: &[u8]) -> bool {
    let text = String::from_utf8_lossy(content);
    !text.contains("-----BEGIN") && text.replace('\0', "").contains("-----BEGIN")
}

type ReadInputs = fn(&Properties) -> Result<Inputs, TlsError>;
type Build<T> = fn(&Inputs) -> Result<T, TlsError>;

/// The context built from the last valid inputs.
pub(super) struct Reloadable<T> {
    read: ReadInputs,
    build: Build<T>,
    current: Mutex<Arc<T>>,
    /// Locked while a context is built, which must not delay handshakes.
    attempt: Mutex<Attempt>,
}

/// The last inputs that could be read.
struct Attempt {
    inputs: Inputs,
    error: Option<TlsError>,
    /// The number of the reload that read them, which keeps a slow one from restoring older inputs.
    reload: u64,
    begun_reloads: u64,
}

impl<T> Reloadable<T> {
    pub(super) fn new(properties: &Properties, read: ReadInputs, build: Build<T>) -> Result<Self, TlsError> {
        let inputs = read(properties)?;
        let current = Mutex::new(Arc::new(build(&inputs)?));
        Ok(Self {
            read,
            build,
            current,
            attempt: Mutex::new(Attempt { inputs, error: None, reload: 0, begun_reloads: 0 }),
        })
    }

    pub(super) fn current(&self) -> Arc<T> {
        self.current.lock().clone()
    }

    /// Reads the files again, with new settings if given. Returns whether the context was replaced.
    pub(super) fn reload(&self, properties: Option<&Properties>) -> Result<bool, TlsError> {
        let mut attempt = self.attempt.lock();
        attempt.begun_reloads += 1;
        let reload = attempt.begun_reloads;
        let properties = properties.unwrap_or(&attempt.inputs.properties).clone();
        // A read that hangs must not hold up a later one.
        let inputs = MutexGuard::unlocked(&mut attempt, || (self.read)(&properties))?;
        let changed = reload > attempt.reload && inputs != attempt.inputs;
        attempt.reload = attempt.reload.max(reload);
        if changed {
            attempt.error = (self.build)(&inputs).map(|context| *self.current.lock() = Arc::new(context)).err();
            attempt.inputs = inputs;
        }
        attempt.error.clone().map_or(Ok(changed), Err)
    }
}

impl<T> fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}
