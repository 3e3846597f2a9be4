//! A keytab's last usable content, in memory. The library would read the file at each login, and hang with its mount.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use libgssapi_sys::GSS_C_ACCEPT;
use parking_lot::Mutex;

use super::credential::{acquire, store};
use crate::sasl::renewal::{Credential, Description, FILE_INTERVAL, Renewed, Source, Timing};
use crate::sasl::{MAX_DOCUMENT_BYTES, SaslError};

/// A keytab that has a key for its principal.
pub(super) struct Keytab(Inner);

enum Inner {
    /// The library reads it: the default keytab, or one that is not a file.
    Named(Option<String>),
    Copied(Renewed<Original>),
}

/// The name under which the library finds a keytab, for as long as this value lives.
#[derive(Debug, Clone)]
pub(super) struct KeytabName {
    pub(super) name: Option<String>,
    _copy: Option<Arc<File>>,
}

struct Original {
    path: String,
    principal: Option<String>,
    held: Mutex<Option<(Vec<u8>, KeytabName)>>,
}

/// Checks that the keytab has a key for the principal. Does not contact the KDC.
fn check(principal: Option<&str>, name: Option<&str>, shown: &str) -> Result<(), SaslError> {
    acquire(principal, GSS_C_ACCEPT, &store(&[(c"keytab", name)])?).map(drop).map_err(|error| {
        let reason = error.to_string().replace(name.unwrap_or(shown), shown);
        SaslError::Config(format!("cannot use the keytab {shown}: {reason}"))
    })
}

#[cfg(target_os = "linux")]
fn memory_file() -> io::Result<File> {
    Ok(rustix::fs::memfd_create("keytab", rustix::fs::MemfdFlags::CLOEXEC)?.into())
}

#[cfg(not(target_os = "linux"))]
fn memory_file() -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

fn copy(content: &[u8]) -> io::Result<KeytabName> {
    let mut file = memory_file()?;
    file.write_all(content)?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    std::fs::metadata(&path)?;
    Ok(KeytabName { name: Some(path), _copy: Some(Arc::new(file)) })
}

impl Source for Original {
    #[expect(clippy::disallowed_methods, reason = "a keytab is configuration, outside the log directories")]
    fn renew(&self) -> Result<Duration, SaslError> {
        let unusable = |error: io::Error| {
            let reason =
                if error.kind() == io::ErrorKind::NotFound { "file not found".into() } else { error.to_string() };
            SaslError::Config(format!("cannot use the keytab {}: {reason}", self.path))
        };
        let mut content = Vec::new();
        let file = File::open(&self.path).map_err(unusable)?;
        if file.take(MAX_DOCUMENT_BYTES + 1).read_to_end(&mut content).map_err(unusable)? as u64 > MAX_DOCUMENT_BYTES {
            return Err(unusable(io::Error::other(format!("it is larger than {MAX_DOCUMENT_BYTES} bytes"))));
        }
        if self.held.lock().as_ref().is_none_or(|(held, _)| *held != content) {
            let copy = copy(&content).map_err(unusable)?;
            check(self.principal.as_deref(), copy.name.as_deref(), &self.path)?;
            *self.held.lock() = Some((content, copy));
        }
        Ok(FILE_INTERVAL)
    }
}

/// Returns the path in a keytab's name, if it is a file.
fn path_of(name: &str) -> Option<&str> {
    match name.split_once(':') {
        Some(("file" | "FILE" | "WRFILE", path)) => Some(path),
        Some(_) if !name.starts_with('/') => None,
        _ => Some(name),
    }
}

impl Keytab {
    /// Reads the keytab of this name, or else the default one.
    pub(super) fn new(principal: Option<&str>, name: Option<&str>) -> Result<Self, SaslError> {
        let name = name.map(str::to_owned).or_else(|| std::env::var("KRB5_KTNAME").ok());
        // Without /proc, or on another system, the library cannot read a copy.
        if let Some(path) = name.as_deref().and_then(path_of)
            && copy(&[]).is_ok()
        {
            let description = Description {
                credential: Credential::Keytab,
                name: format!("the keytab {path}"),
                settings: format!("{principal:?}"),
                timing: Timing::FILE,
            };
            let principal = principal.map(str::to_owned);
            let original =
                Renewed::new(description, Original { path: path.into(), principal, held: Mutex::default() })?;
            original.load()?;
            return Ok(Self(Inner::Copied(original)));
        }
        check(principal, name.as_deref(), name.as_deref().unwrap_or("of krb5.conf"))?;
        Ok(Self(Inner::Named(name)))
    }

    /// Returns the last usable content. Blocks only briefly, unless there has never been any.
    pub(super) fn current(&self) -> Result<KeytabName, SaslError> {
        match &self.0 {
            Inner::Named(name) => Ok(KeytabName { name: name.clone(), _copy: None }),
            Inner::Copied(original) => {
                original.reread();
                original.obtain_blocking(|original| original.held.lock().as_ref().map(|(_, copy)| copy.clone()))
            }
        }
    }
}
