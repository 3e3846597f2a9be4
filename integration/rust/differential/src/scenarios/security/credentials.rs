//! AlterUserScramCredentials and DescribeUserScramCredentials.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::message::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use goatq_protocol::message::describe_user_scram_credentials::ScramUser;
use goatq_protocol::message::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};

use super::{clean_up, clients};
use crate::{ADMIN, Client, Sequence};

const USERS: [&str; 4] = ["a", "b", "c=,% ", "é"];
const MECHANISMS: [i8; 2] = [1, 2];

pub(super) fn run(s: &Sequence) -> Result<()> {
    let clients = clients(s)?;
    let step = |_| if s.chance(35) { alter(s, s.pick(&clients)) } else { describe(s, s.pick(&clients)) };
    let result = (0..100).try_for_each(step).and_then(|()| set_empty_password(s)).and_then(|()| set_both_mechanisms(s));
    for mechanism in MECHANISMS {
        let deletions = USERS.map(|user| ScramCredentialDeletion { name: s.name(user), mechanism }).into();
        clean_up(s, &AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() })?;
    }
    result
}

fn user(s: &Sequence) -> ByteString {
    s.mostly(s.name(s.pick(&USERS)), &["".into()])
}

fn upsertion(s: &Sequence, name: ByteString, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
    let bytes = |shortest| vec![7; s.mostly(32, &[shortest, 1000])].into();
    ScramCredentialUpsertion { name, mechanism, iterations, salt: bytes(0), salted_password: bytes(1) }
}

fn alter(s: &Sequence, client: Client) -> Result<()> {
    let mechanism = s.mostly(s.pick(&MECHANISMS), &[0, 3, -1]);
    let iterations = || s.mostly(s.pick(&[4096, 16_384]), &[4095, 16_385, 0, -1, i32::MAX]);
    let deletions = s.several(0..3, || ScramCredentialDeletion { name: user(s), mechanism });
    let upsertions = s.several(0..3, || upsertion(s, user(s), mechanism, iterations()));
    s.check(client, &AlterUserScramCredentialsRequest { deletions, upsertions })
}

fn describe(s: &Sequence, client: Client) -> Result<()> {
    // Kafka cannot build its authorization error for a null array.
    let is_null = client == ADMIN && s.chance(20);
    let users = (!is_null).then(|| s.several(0..4, || ScramUser { name: user(s) }));
    s.check(client, &DescribeUserScramCredentialsRequest { users })
}

fn set_empty_password(s: &Sequence) -> Result<()> {
    let mut upsertion = upsertion(s, s.name("a"), s.pick(&MECHANISMS), 4096);
    upsertion.salted_password.clear();
    let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![upsertion] };
    s.request(ADMIN, 0, &request).case("empty salted password", true).check()
}

/// Comes last, because only goatQ applies it.
fn set_both_mechanisms(s: &Sequence) -> Result<()> {
    let upsertions = MECHANISMS.map(|mechanism| upsertion(s, s.name("a"), mechanism, 4096)).into();
    let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions };
    s.request(ADMIN, 0, &request).case("both mechanisms", true).check()
}
