//! Fuzzes properties files and config provider references.
#![no_main]

use std::sync::LazyLock;

use goatq_security::properties::{escape, parse};
use goatq_security::providers::Providers;
use libfuzzer_sys::fuzz_target;

/// A provider that can read only `PATH`, so that no input opens a file.
static PROVIDERS: LazyLock<Providers> = LazyLock::new(|| {
    let settings = b"config.providers=e\nconfig.providers.e.class=EnvVarConfigProvider
        config.providers.e.param.allowlist.pattern=PATH";
    Providers::new(&parse(settings).expect("valid properties")).expect("a valid provider")
});

fuzz_target!(|data: &[u8]| {
    let Ok(entries) = parse(data) else { return };
    let written: String = entries.iter().map(|(key, value)| format!("{}={}\n", escape(key), escape(value))).collect();
    assert_eq!(parse(written.as_bytes()).as_ref(), Ok(&entries));
    let _ = Providers::new(&entries);
    for (key, value) in &entries {
        let resolved = PROVIDERS.substitute(key, value);
        assert!(value.contains("${e:") || resolved.as_ref() == Ok(value));
    }
});
