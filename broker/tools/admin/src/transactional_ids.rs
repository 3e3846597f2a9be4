//! Transactions as their coordinators know them.

use std::collections::BTreeMap;

use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_transactions::TransactionState;
use goatq_protocol::message::{
    DescribeTransactionsRequest, FindCoordinatorRequest, InitProducerIdRequest, ListTransactionsRequest,
};
use serde::Serialize;

use crate::{Admin, AdminError, ErrorKind, Result, Target, check, known, single};

/// FindCoordinator's key type for transactional ids.
const TRANSACTION_KEY: i8 = 1;
const MAX_IDS_PER_REQUEST: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Transaction {
    pub transactional_id: String,
    /// Kafka's name, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    pub coordinator: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub timeout_ms: i32,
    /// When the latest transaction began, in Unix milliseconds.
    pub start_time: Option<i64>,
    /// By topic.
    pub partitions: BTreeMap<String, Vec<i32>>,
}

impl Transaction {
    fn new(coordinator: i32, state: TransactionState) -> Result<Self> {
        let id = state.transactional_id.to_string();
        check(state.error_code, None).map_err(|error| match error.code {
            Some(ErrorCode::TransactionalIdNotFound) => {
                AdminError::new(ErrorKind::NotFound, format!("there is no transactional id {id}"))
            }
            _ => error.about(&id),
        })?;
        Ok(Self {
            transactional_id: id,
            state: state.transaction_state.to_string(),
            coordinator,
            producer_id: state.producer_id,
            producer_epoch: state.producer_epoch,
            timeout_ms: state.transaction_timeout_ms,
            start_time: known(state.transaction_start_time_ms),
            partitions: state.topics.into_iter().map(|topic| (topic.topic.to_string(), topic.partitions)).collect(),
        })
    }

    /// Returns whether the producer has yet to commit or abort.
    pub fn is_ongoing(&self) -> bool {
        self.state == "Ongoing"
    }

    /// Returns whether the transaction still holds back `read_committed` consumers.
    pub fn is_open(&self) -> bool {
        self.is_ongoing() || self.state.starts_with("Prepare")
    }
}

impl Admin {
    /// Describes the transactional ids that the user may describe, sorted.
    pub async fn transactions(&self) -> Result<Vec<Transaction>> {
        self.retrying(|| async {
            let brokers = self.cluster().await?.live_brokers().into_iter();
            let requests = brokers.map(|id| (id, ListTransactionsRequest::default())).collect();
            let mut all = BTreeMap::new();
            for (coordinator, listed) in self.query_each(requests, 0).await {
                let listed = listed?;
                check(listed.error_code, None)?;
                for chunk in listed.transaction_states.chunks(MAX_IDS_PER_REQUEST) {
                    let transactional_ids = chunk.iter().map(|state| state.transactional_id.clone()).collect();
                    let request = DescribeTransactionsRequest { transactional_ids };
                    for state in self.send(Target::Broker(coordinator), &request, 0).await?.transaction_states {
                        match Transaction::new(coordinator, state) {
                            // It has expired meanwhile.
                            Err(error) if error.kind == ErrorKind::NotFound => {}
                            found => all.extend([found.map(|found| (found.transactional_id.clone(), found))?]),
                        }
                    }
                }
            }
            Ok(all.into_values().collect())
        })
        .await
    }

    async fn transaction_coordinator(&self, id: &str) -> Result<i32> {
        let request = FindCoordinatorRequest {
            key_type: TRANSACTION_KEY,
            coordinator_keys: vec![id.into()],
            ..Default::default()
        };
        let found = single(self.send(Target::Any, &request, 4).await?.coordinators)?;
        check(found.error_code, None).map(|()| found.node_id)
    }

    pub async fn transaction(&self, id: &str) -> Result<Transaction> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
        self.retrying(|| async {
            let coordinator = self.transaction_coordinator(id).await?;
            let response = self.send(Target::Broker(coordinator), &request, 0).await?;
            Transaction::new(coordinator, single(response.transaction_states)?)
        })
        .await
    }

    /// Takes over a transactional id as a new producer would. That aborts its transaction and fences its producer.
    pub async fn fence_producer(&self, transaction: &Transaction) -> Result<()> {
        let id = transaction.transactional_id.as_str();
        let transaction_timeout_ms = transaction.timeout_ms;
        let request =
            InitProducerIdRequest { transactional_id: Some(id.into()), transaction_timeout_ms, ..Default::default() };
        self.retrying(|| async {
            let coordinator = Target::Broker(self.transaction_coordinator(id).await?);
            check(self.send(coordinator, &request, 4).await?.error_code, None)
        })
        .await
    }
}
