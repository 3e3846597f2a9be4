//! Kerberos credentials from a named keytab or ticket cache. `libgssapi` reads only the process-wide defaults.

use std::ffi::{CStr, CString};
use std::fmt::Display;
use std::ptr::null_mut;

use libgssapi::credential::Cred;
use libgssapi::error::{Error, MajorFlags};
use libgssapi::oid::GSS_MECH_KRB5;
use libgssapi_sys as sys;

use crate::sasl::SaslError;

pub(super) type Store = Vec<(&'static CStr, CString)>;

pub(super) fn rejected(reason: impl Display) -> SaslError {
    SaslError::Rejected(format!("Kerberos authentication failed: {reason}"))
}

pub(super) fn store(options: &[(&'static CStr, Option<&str>)]) -> Result<Store, SaslError> {
    let set = options.iter().filter_map(|(key, value)| Some((*key, (*value)?.trim_start_matches("file:"))));
    let converted: Result<_, _> = set.map(|(key, value)| CString::new(value).map(|value| (key, value))).collect();
    converted.map_err(|_| SaslError::Config("a Kerberos setting contains a NUL character".to_owned()))
}

/// Acquires the credential of `principal`, or the default one. `usage` is `GSS_C_ACCEPT` or `GSS_C_INITIATE`, and
/// `store` has the options of MIT's credential store extension. May contact the KDC.
#[expect(unsafe_code, reason = "gss_acquire_cred_from has no safe wrapper")]
pub(super) fn acquire(principal: Option<&str>, usage: u32, store: &[(&CStr, CString)]) -> Result<Cred, Error> {
    let mut elements: Vec<_> = store
        .iter()
        .map(|(key, value)| sys::gss_key_value_element_desc { key: key.as_ptr(), value: value.as_ptr() })
        .collect();
    let set = sys::gss_key_value_set_desc { count: elements.len() as u32, elements: elements.as_mut_ptr() };
    let mut oid_bytes = GSS_MECH_KRB5.to_vec();
    let mut oid = sys::gss_OID_desc { length: oid_bytes.len() as u32, elements: oid_bytes.as_mut_ptr().cast() };
    let mut mechanisms = sys::gss_OID_set_desc { count: 1, elements: &raw mut oid };
    let mut text = principal.unwrap_or_default().as_bytes().to_vec();
    let mut buffer = sys::gss_buffer_desc { length: text.len(), value: text.as_mut_ptr().cast() };
    let mut major = sys::GSS_S_COMPLETE;
    let mut minor = 0;
    let mut name = null_mut();
    let mut credential = null_mut();
    // SAFETY: Each pointer is null where the API allows it, or points to a local that outlives the block and has the
    // stated length. The library copies what it keeps. `name` is released once, which is valid for null too, and `Cred`
    // becomes the only owner of a credential that was acquired.
    unsafe {
        if principal.is_some() {
            major = sys::gss_import_name(&mut minor, &mut buffer, null_mut(), &mut name);
        }
        if major == sys::GSS_S_COMPLETE {
            major = sys::gss_acquire_cred_from(
                &mut minor,
                name,
                sys::_GSS_C_INDEFINITE,
                &mut mechanisms,
                usage as i32,
                if store.is_empty() { std::ptr::null() } else { &raw const set },
                &mut credential,
                null_mut(),
                null_mut(),
            );
        }
        sys::gss_release_name(&mut 0, &mut name);
        if major == sys::GSS_S_COMPLETE {
            return Ok(Cred::from_c(credential));
        }
    }
    Err(Error { major: MajorFlags::from_bits_retain(major), minor })
}
