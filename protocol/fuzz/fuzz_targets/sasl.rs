//! Fuzzes the parsers of JAAS, Kerberos name rules, and OAUTHBEARER and SCRAM messages.
#![no_main]

use goatq_security::sasl::gssapi::ShortNameRules;
use goatq_security::sasl::{ClientCredentials, jaas, oauth};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let in_sections = jaas::parse_sections(text).unwrap_or_default().into_values().flatten();
    for module in in_sections.chain(jaas::parse(text).unwrap_or_default()) {
        assert_eq!(jaas::parse(&module.to_config()), Ok(vec![module]));
    }
    if let Some((rules, principal)) = text.split_once('\n')
        && let Some(user) = ShortNameRules::new(rules, "R").ok().and_then(|rules| rules.apply(principal))
    {
        assert!(!user.contains(['/', '@']));
    }
    let _ = oauth::parse_initial_response(text.as_bytes());

    let login = [("sasl.jaas.config".to_owned(), "ScramLoginModule required username=a password=b;".to_owned())];
    let mut exchange = ClientCredentials::new(&login.into()).unwrap().start("").unwrap();
    let first = exchange.step(b"").unwrap().unwrap();
    let _ = exchange.step(&[&first["n,,n=a,".len()..], text.as_bytes()].concat());
    assert!(exchange.step(text.as_bytes()).is_err());
});
