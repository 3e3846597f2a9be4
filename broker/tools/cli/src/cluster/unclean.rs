//! `goatq cluster unclean`: shows each replica's log end offset for leaderless partitions, and runs unclean elections
//! on request.

use std::fmt;
use std::process::ExitCode;

use serde_json::json;

use crate::connect::ClientArgs;
use crate::exit;
use goatq_admin::Admin;
use goatq_admin::elections::{Candidate, ElectionType, LeaderlessPartition};

/// What an unclean election would lose.
struct Risk<'a>(&'a LeaderlessPartition);

impl fmt::Display for Risk<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LeaderlessPartition { topic, partition, isr, replicas } = self.0;
        writeln!(f, "{topic}-{partition}: no leader; last ISR: {isr:?}")?;
        for Candidate { id, end_offset: end } in replicas {
            match end {
                Some(end) => writeln!(f, "  replica {id} has log end offset {end}")?,
                None => writeln!(f, "  replica {id} is unreachable")?,
            }
        }
        let elected = replicas.iter().find_map(|replica| Some((replica.id, replica.end_offset?)));
        let Some((leader, end)) = elected else { return writeln!(f, "  no replica can be elected") };
        writeln!(f, "  an unclean election would make {leader} the leader and lose all records from offset {end}:")?;
        for Candidate { id, end_offset: replica_end } in replicas.iter().filter(|replica| replica.id != leader) {
            match replica_end {
                Some(replica_end) if *replica_end > end => {
                    writeln!(f, "    {} offsets of replica {id}", replica_end - end)?
                }
                Some(_) => {}
                None => writeln!(f, "    any such records on unreachable replica {id}")?,
            }
        }
        Ok(())
    }
}

/// Prints the potential data loss and, if `elect` is set, runs the elections.
pub(super) async fn run(
    admin: &Admin,
    args: &ClientArgs,
    topic: Option<&str>,
    elect: bool,
) -> anyhow::Result<ExitCode> {
    let entries = admin.leaderless(topic).await?;
    entries.iter().for_each(|entry| args.note(Risk(entry).to_string().trim_end()));
    let mut elections = Vec::new();
    if entries.is_empty() {
        args.note("every partition has a leader");
    } else if elect {
        let partitions: Vec<_> = entries.iter().map(|entry| (entry.topic.as_str(), entry.partition)).collect();
        elections = admin.elect_leaders(ElectionType::Unclean, &partitions).await?;
        for election in &elections {
            args.note(format!("{}-{}: {}", election.topic, election.partition, election.message));
        }
    } else {
        args.note(
            "to avoid data loss, restart a broker from the last ISR, or a majority of the replicas with \
             durability=fsync-majority; otherwise pass --elect to run unclean elections",
        );
    }
    args.print(&json!({ "partitions": entries, "elections": elections }), String::new)?;
    Ok(exit::success_if(elections.iter().filter(|election| election.elected).count() == entries.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_potential_data_loss() {
        let replicas = [(1, None), (2, Some(90)), (3, Some(100)), (4, Some(80))];
        let replicas = replicas.map(|(id, end_offset)| Candidate { id, end_offset }).to_vec();
        let entry = LeaderlessPartition { topic: "t".to_owned(), partition: 3, isr: vec![1], replicas };
        let text = Risk(&entry).to_string();
        assert!(text.contains("make 2 the leader and lose all records from offset 90"), "{text}");
        assert!(text.contains("10 offsets of replica 3") && text.contains("unreachable replica 1"), "{text}");
        assert!(!text.contains("of replica 4"), "{text}");
        let alone = LeaderlessPartition { replicas: vec![Candidate { id: 1, end_offset: None }], ..entry };
        assert!(Risk(&alone).to_string().contains("no replica can be elected"));
    }
}
