//! Synchronous entry points of the async subcommands.
//!
//! An `async fn` compiles in the crate that polls it. These functions have no type parameters, so the subcommands
//! compile here and not in `goatq-broker`.

use std::process::ExitCode;

use crate::connect::Remote;

pub fn acl(remote: &Remote<crate::acl::AclCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::acl::run)
}

pub fn group(remote: &Remote<crate::group::GroupCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::group::run)
}

pub fn guardrail(remote: &Remote<crate::guardrail::GuardrailCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::guardrail::run)
}

pub fn mirror(remote: &Remote<crate::mirror::MirrorCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::mirror::run)
}

pub fn queue(remote: &Remote<crate::queue::QueueCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::queue::run)
}

pub fn quota(remote: &Remote<crate::quota::QuotaCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::quota::run)
}

pub fn role(remote: &Remote<crate::role::RoleCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::role::run)
}

pub fn schema(remote: &Remote<crate::schema::SchemaCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::schema::run)
}

pub fn team(remote: &Remote<crate::team::TeamCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::team::run)
}

pub fn topic(remote: &Remote<crate::topic::TopicCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::topic::run)
}

pub fn transaction(remote: &Remote<crate::transaction::TransactionCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::transaction::run)
}

pub fn user(remote: &Remote<crate::user::UserCommand>) -> anyhow::Result<ExitCode> {
    remote.run(crate::user::run)
}
