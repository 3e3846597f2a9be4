//! `goatq cluster upgrade`: raises the format level through UpdateFeatures.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use goatq_controller::format::{BASE_FORMAT_LEVEL, FORMAT_FEATURE};
use goatq_protocol::message::update_features::FeatureUpdateKey;
use goatq_protocol::message::{ApiVersionsRequest, UpdateFeaturesRequest};

use super::connection::Connection;
use super::{Server, TIMEOUT_MS, check_error};

/// Kafka's number for the upgrade type "upgrade".
const UPGRADE: i8 = 1;

/// Arguments of the command.
#[derive(Debug, Args)]
pub(in crate::cli) struct Upgrade {
    #[command(flatten)]
    server: Server,
    /// The level to raise the cluster to [default: the newest that the contacted broker supports].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    level: Option<i16>,
    /// Print the current level and check that every node supports the new one, without changing it.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(arguments: &Upgrade) -> anyhow::Result<ExitCode> {
    let mut connection = Connection::open(&arguments.server.bootstrap_server).await?;
    let (current, newest) = levels(&mut connection).await?;
    let level = arguments.level.unwrap_or(newest);
    if level == current {
        println!("The cluster is at format level {current}; nothing to do.");
        return Ok(ExitCode::SUCCESS);
    }
    anyhow::ensure!(level > current, "the cluster is at format level {current}, and the level cannot be lowered");
    let update = FeatureUpdateKey {
        feature: FORMAT_FEATURE.into(),
        max_version_level: level,
        upgrade_type: UPGRADE,
        ..FeatureUpdateKey::default()
    };
    let request = UpdateFeaturesRequest {
        timeout_ms: TIMEOUT_MS,
        feature_updates: vec![update],
        validate_only: arguments.dry_run,
    };
    let response = connection.send(&request, 2).await?;
    check_error(response.error_code, response.error_message.as_deref())
        .with_context(|| format!("cannot raise the format level from {current} to {level}"))?;
    match arguments.dry_run {
        true => println!("The cluster is at format level {current}. All nodes support level {level}."),
        false => println!("Raised the format level from {current} to {level}."),
    }
    Ok(ExitCode::SUCCESS)
}

/// The cluster's level, and the newest level that the broker supports.
async fn levels(connection: &mut Connection) -> anyhow::Result<(i16, i16)> {
    let request = ApiVersionsRequest {
        client_software_name: "goatq".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    };
    let response = connection.send(&request, 3).await?;
    check_error(response.error_code, None)?;
    let supported = response.supported_features.iter().find(|feature| feature.name == FORMAT_FEATURE);
    let supported = supported.context("the contacted broker supports format level 1 only: upgrade every node first")?;
    let finalized = response.finalized_features.iter().find(|feature| feature.name == FORMAT_FEATURE);
    Ok((finalized.map_or(BASE_FORMAT_LEVEL, |feature| feature.max_version_level), supported.max_version))
}
