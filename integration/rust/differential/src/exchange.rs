//! Sends one request to both servers and compares the responses.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use goatq_protocol::wire::{Request, Versioned};
use goatq_protocol::{ApiKey, ErrorCode};

use crate::compare::{Difference, compare};
use crate::connection::{poll, poll_for};
use crate::ids::IdMap;
use crate::sequence::{Client, Diverged, Sequence};
use crate::value::Value;

/// How long a request is repeated before its last responses are compared as they are.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

/// APIs to which Kafka's controller responds before the broker has applied the change.
const METADATA_WRITES: &[ApiKey] = &[
    ApiKey::AlterClientQuotas,
    ApiKey::AlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateAcls,
    ApiKey::CreateDelegationToken,
    ApiKey::CreatePartitions,
    ApiKey::CreateTopics,
    ApiKey::DeleteAcls,
    ApiKey::DeleteTopics,
    ApiKey::ExpireDelegationToken,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::RenewDelegationToken,
];

/// Kafka's response and goatQ's; `None` where the server closed the connection.
type Responses = [Option<Value>; 2];
type Condition<'s, T> = Box<dyn Fn(&T) -> bool + 's>;
type Normalizer<'s, T> = Box<dyn Fn(&mut T) + 's>;

impl Sequence<'_> {
    /// Sends a request to both servers, compares the responses and returns Kafka's.
    pub fn send<R: Request + Clone>(&self, client: Client, version: i16, request: &R) -> Result<R::Response> {
        self.request(client, version, request).send()
    }

    /// Sends a request in a random version and compares the responses. Both servers may close the connection.
    pub fn check<R: Request + Clone>(&self, client: Client, request: &R) -> Result<()> {
        self.request(client, self.version::<R>(), request).check()
    }

    /// Prepares a request with options. If `version` is too new for Kafka, Kafka gets its own newest version and the
    /// fields common to both responses are compared.
    pub fn request<R: Request + Clone>(&self, client: Client, version: i16, request: &R) -> Exchange<'_, R> {
        let [kafka, _] = &self.run.servers;
        Exchange {
            sequence: self,
            client,
            versions: [kafka.advertised.get(&R::KEY).map_or(version, |known| version.min(known.max)), version],
            request: request.clone(),
            cases: Vec::new(),
            retried: vec![ErrorCode::CoordinatorLoadInProgress, ErrorCode::ConcurrentTransactions],
            until: None,
            normalize: None,
            eventually: false,
            expected: None,
        }
    }
}

/// A request that has not been sent yet.
#[must_use]
pub struct Exchange<'s, R: Request> {
    sequence: &'s Sequence<'s>,
    client: Client,
    versions: [i16; 2],
    request: R,
    cases: Vec<&'static str>,
    retried: Vec<ErrorCode>,
    until: Option<Condition<'s, R::Response>>,
    normalize: Option<Normalizer<'s, R::Response>>,
    eventually: bool,
    expected: Option<ErrorCode>,
}

impl<'s, R: Request> Exchange<'s, R> {
    /// Labels the request if `applies`, so that rows of the list of intended differences with this Case cover it.
    pub fn case(mut self, case: &'static str, applies: bool) -> Self {
        self.cases.extend(applies.then_some(case));
        self
    }

    /// Fails the scenario unless this is the first error in Kafka's response. A script so proves that it reached its
    /// case.
    pub fn expecting(self, error: ErrorCode) -> Self {
        Self { expected: Some(error), ..self }
    }

    /// Sets the errors on which the request is sent again, only to the server that returned one. The default is
    /// COORDINATOR_LOAD_IN_PROGRESS and CONCURRENT_TRANSACTIONS.
    pub fn retry_on(self, errors: &[ErrorCode]) -> Self {
        Self { retried: errors.to_vec(), ..self }
    }

    /// Repeats the request on each server until its response, which has that server's own ids, meets `condition`.
    pub fn until(self, condition: impl Fn(&R::Response) -> bool + 's) -> Self {
        Self { until: Some(Box::new(condition)), ..self }
    }

    /// Repeats a read-only request until the responses agree.
    pub fn eventually(self) -> Self {
        Self { eventually: true, ..self }
    }

    /// Rewrites each response before it is compared and returned. Only for results that also vary between two runs of
    /// Kafka; anything else belongs in the list of intended differences.
    pub fn normalize(self, rewrite: impl Fn(&mut R::Response) + 's) -> Self {
        Self { normalize: Some(Box::new(rewrite)), ..self }
    }

    /// Compares the responses and returns Kafka's. Fails if Kafka closes the connection.
    pub fn send(self) -> Result<R::Response> {
        self.start()?.finish()
    }

    /// Compares the responses and returns Kafka's, or `None` if Kafka closes the connection.
    pub fn try_send(self) -> Result<Option<R::Response>> {
        self.start()?.0.complete()
    }

    /// Compares the responses and discards them.
    pub fn check(self) -> Result<()> {
        self.try_send().map(drop)
    }

    /// Sends the request without waiting. The client must not send another one before [`Pending::finish`]. For a
    /// request that has no response (Produce with `acks=0`), drop the result.
    pub fn start(self) -> Result<Pending<'s, R>> {
        self.sequence.trace(|| self.describe_request());
        self.write(0)?;
        self.write(1)?;
        Ok(Pending(self))
    }

    /// Polls each server until its response meets `condition`. The request is neither compared nor counted.
    pub fn wait_until(self, condition: impl Fn(&R::Response) -> bool) -> Result<()> {
        for (side, server) in self.sequence.run.servers.iter().enumerate() {
            let mut last = Value::Null;
            let outcome = poll(&format!("{} on {}", R::KEY, server.name), || {
                self.write(side)?;
                last = self.read(side)?.with_context(|| format!("{} disconnected on {}", server.name, R::KEY))?;
                Ok(condition(&self.typed(side, &last)?))
            });
            if let Err(error) = outcome {
                bail!("{error:#}; last response: {last}");
            }
        }
        Ok(())
    }

    /// Returns the version of the request body. Produce is advertised in versions that no longer have a schema.
    fn body_version(&self, side: usize) -> i16 {
        self.versions[side].max(R::VERSIONS.min)
    }

    fn untyped_request(&self) -> Result<Value> {
        Value::decode::<R>(self.request.to_bytes(self.body_version(1))?, self.body_version(1))
    }

    fn body(&self, side: usize) -> Result<Bytes> {
        if side == 0 {
            return Ok(self.request.to_bytes(self.body_version(side))?);
        }
        let mut request = self.untyped_request()?;
        self.sequence.ids.borrow().translate("", &mut request);
        request.encode::<R>(self.body_version(side))
    }

    fn write(&self, side: usize) -> Result<()> {
        self.sequence.connections(self.client)?[side].write_request(R::KEY, self.versions[side], &self.body(side)?)
    }

    fn read(&self, side: usize) -> Result<Option<Value>> {
        let Some(mut body) = self.sequence.connections(self.client)?[side].read_response()? else { return Ok(None) };
        let version = self.versions[side];
        if let Some(normalize) = &self.normalize {
            let mut response = R::Response::from_bytes(body, version)?;
            normalize(&mut response);
            body = response.to_bytes(version)?;
        }
        let server = self.sequence.run.servers[side].name;
        let mut response = Value::decode::<R::Response>(body, version)
            .with_context(|| format!("malformed {} v{version} response from {server}", R::KEY))?;
        self.sequence.remove_foreign("", &mut response);
        Ok(Some(response))
    }

    fn typed(&self, side: usize, response: &Value) -> Result<R::Response> {
        Ok(R::Response::from_bytes(response.encode::<R::Response>(self.versions[side])?, self.versions[side])?)
    }

    fn is_final(&self, side: usize, response: &Value) -> Result<bool> {
        let codes = response.error_codes();
        if self.retried.iter().any(|error| codes.contains(&error.code())) {
            return Ok(false);
        }
        self.until.as_ref().map_or(Ok(true), |condition| Ok(condition(&self.typed(side, response)?)))
    }

    /// Reads both responses, and repeats the request as its options demand.
    fn final_responses(&self) -> Result<Responses> {
        let mut responses = [self.read(0)?, self.read(1)?];
        let mut repeat = [false; 2];
        poll_for(RETRY_TIMEOUT, || {
            for side in (0..2).filter(|&side| repeat[side]) {
                self.write(side)?;
                responses[side] = self.read(side)?;
            }
            let [Some(kafka), Some(goatq)] = &responses else { return Ok(true) };
            repeat = [!self.is_final(0, kafka)?, !self.is_final(1, goatq)?];
            if self.eventually && !self.agree(&responses) {
                repeat = [true; 2];
            }
            Ok(repeat == [false; 2])
        })?;
        Ok(responses)
    }

    fn agree(&self, responses: &Responses) -> bool {
        differences(R::KEY, &mut self.sequence.ids.borrow().clone(), responses).iter().all(|difference| {
            self.sequence.run.intended.iter().any(|row| row.covers(R::KEY, self.versions[1], &self.cases, difference))
        })
    }

    fn complete(self) -> Result<Option<R::Response>> {
        let (sequence, version) = (self.sequence, self.versions[1]);
        let responses = self.final_responses()?;
        let codes = responses[0].as_ref().map(Value::error_codes).unwrap_or_default();
        sequence.run.report.lock().count_request(sequence.scenario, R::KEY, version, &codes);
        sequence.trace(|| describe_responses(&responses));
        if responses.contains(&None) {
            sequence.disconnect(self.client);
        }
        let mut diverged = false;
        for difference in differences(R::KEY, &mut sequence.ids.borrow_mut(), &responses) {
            let transcript = || format!("{}\n{}", self.describe_request(), describe_responses(&responses));
            let is_intended = sequence.record(R::KEY, version, &self.cases, &difference, transcript);
            let one_succeeded = difference.kafka == "NONE" || difference.goatq == "NONE";
            diverged |= if difference.is_error_code() { one_succeeded } else { !is_intended };
        }
        if diverged && !self.is_read_only()? {
            bail!(Diverged);
        }
        if let Some(expected) = self.expected {
            let first = codes.iter().copied().find(|&code| code != 0).unwrap_or(0);
            ensure!(
                responses[0].is_some() && first == expected.code(),
                "expected {} for {}\n{}",
                expected.name(),
                self.describe_request(),
                describe_responses(&responses),
            );
        }
        if METADATA_WRITES.contains(&R::KEY) && codes.contains(&0) && !self.is_read_only()? {
            sequence.await_metadata()?;
        }
        responses[0].as_ref().map(|response| self.typed(0, response)).transpose()
    }

    fn is_read_only(&self) -> Result<bool> {
        use ApiKey::{ApiVersions, Fetch, FindCoordinator, Metadata, OffsetFetch, OffsetForLeaderEpoch};
        Ok(matches!(R::KEY, ApiVersions | Fetch | FindCoordinator | Metadata | OffsetFetch | OffsetForLeaderEpoch)
            || ["Describe", "List"].iter().any(|verb| R::KEY.name().contains(verb))
            || self.untyped_request()?.field("validate_only") == Some(&Value::Bool(true)))
    }

    fn describe_request(&self) -> String {
        let request = self.untyped_request().map_or_else(|error| error.to_string(), |request| request.to_string());
        let cases: String = self.cases.iter().map(|case| format!(" ({case})")).collect();
        format!("{} v{} as {}{cases}: {request}", R::KEY, self.versions[1], self.sequence.user_name(self.client))
    }
}

/// A request in flight, such as a JoinGroup that waits for other members.
pub struct Pending<'s, R: Request>(Exchange<'s, R>);

impl<R: Request> Pending<'_, R> {
    /// Waits for both responses, compares them and returns Kafka's. Fails if Kafka closes the connection.
    pub fn finish(self) -> Result<R::Response> {
        self.0.complete()?.with_context(|| format!("Kafka disconnected on {}", R::KEY))
    }
}

fn differences(api: ApiKey, ids: &mut IdMap, responses: &Responses) -> Vec<Difference> {
    match responses {
        [Some(kafka), Some(goatq)] => compare(api, ids, kafka, goatq),
        [Some(_), None] => vec![Difference::new("connection", "open", "closed")],
        [None, Some(_)] => vec![Difference::new("connection", "closed", "open")],
        [None, None] => Vec::new(),
    }
}

fn describe_responses(responses: &Responses) -> String {
    let [kafka, goatq] = responses.each_ref().map(|side| side.as_ref().map_or("closed".into(), Value::to_string));
    format!("  Kafka: {kafka}\n  goatQ: {goatq}")
}
