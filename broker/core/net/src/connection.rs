//! One connection: reads requests and writes responses in order.
//!
//! Produce and OffsetCommit are pipelined: a request is appended when read and acknowledged when its records are
//! durable, and the next frame is read in the meantime, as far as the [`window`] allows. Every other request waits for
//! all earlier ones and runs exclusively, as in Kafka. The
//! memory a peer can pin is bounded: one partial frame charged to the request budget,
//! [`ConnectionConfig::max_in_flight`] requests, and [`ConnectionConfig::max_unread`] bytes of responses plus one
//! response.

mod in_flight;
mod reader;
mod window;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_runtime::budget::Charge;
use goatq_runtime::telemetry::metrics::network::NetworkMetrics;
use goatq_runtime::threads::activity::Activity;
use goatq_runtime::threads::tuning::Tuning;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::close::CloseReason;
use super::deadlines::{DeadlineConfig, Deadlines, Observation};
use super::frames::Frames;
use super::info::ConnectionInfo;
use super::memory::{ConnectionMemory, Position, ServerMemory, Transfer};
use super::outbox::Outbox;
use super::service::{Outcome, Service, Started};
use super::transport::{ReadSide, Stream};
use in_flight::{InFlight, InFlightGuard, PendingWrite, Progress, first_poll, poll_outcome};
use reader::{PendingFrame, Reader};
use window::{INITIAL_REQUESTS, Window};

/// How often a connection with a partial frame, unread responses or a scheduled close checks its deadlines.
const BUSY_TICK: Duration = Duration::from_millis(500);
/// How often an idle connection checks its deadlines.
const IDLE_TICK: Duration = Duration::from_secs(15);
/// How long the started requests of a revoked session get their responses. One of them may have deleted the user.
const REVOCATION_GRACE: Duration = Duration::from_secs(2);
/// What a waiting request holds beside its frame. Those beyond [`INITIAL_REQUESTS`] are charged for it.
const STATE_BYTES: usize = 4 << 10;

/// Limits of one connection.
#[derive(Debug, Clone)]
pub struct ConnectionConfig {
    /// `socket.request.max.bytes`.
    pub max_frame: usize,
    /// Maximum requests in flight.
    pub max_in_flight: usize,
    /// Bytes of unsent responses above which no more requests are read or started.
    pub max_unread: usize,
    /// Timeouts.
    pub deadlines: DeadlineConfig,
}

impl Default for ConnectionConfig {
    fn default() -> Self {
        Self {
            max_frame: 100 * 1024 * 1024,
            max_in_flight: 128,
            max_unread: 256 * 1024,
            deadlines: DeadlineConfig::default(),
        }
    }
}

/// State shared by all connections of a listener.
pub(super) struct Shared {
    pub(super) config: ConnectionConfig,
    pub(super) service: Arc<dyn Service>,
    pub(super) memory: Arc<ServerMemory>,
    pub(super) metrics: Arc<NetworkMetrics>,
    pub(super) tuning: Arc<Tuning>,
    /// Cancelled to stop reading requests.
    pub(super) drain: CancellationToken,
}

/// A connection's state without its socket.
pub(super) struct Connection {
    info: Arc<ConnectionInfo>,
    shared: Arc<Shared>,
    activity: Arc<Activity>,
    reader: Reader,
    memory: ConnectionMemory,
    /// The sum over `in_flight`.
    uncharged_bytes: usize,
    receiving: Transfer,
    sending: Transfer,
    in_flight: VecDeque<InFlight>,
    window: Window,
    held: Option<PendingFrame>,
    /// Whether new requests must wait for the last in-flight request to complete.
    exclusive: bool,
    outbox: Outbox,
    requests: u64,
    /// Set to stop reading; the connection closes once all started requests have been responded to.
    closing: Option<CloseReason>,
    started: Instant,
    deadlines: Deadlines,
    /// The connection is muted until this time because the client exceeded its quota.
    throttled_until: Option<Instant>,
}

impl Connection {
    /// Creates the state for a new connection.
    pub(super) fn new(
        info: Arc<ConnectionInfo>,
        shared: Arc<Shared>,
        activity: Arc<Activity>,
        memory: ConnectionMemory,
    ) -> Self {
        let frames = Frames::new(info.login.max_request_size(shared.config.max_frame));
        let deadlines = Deadlines::new(shared.config.deadlines.clone(), Duration::ZERO);
        Self {
            info,
            shared,
            activity,
            reader: Reader::new(frames),
            memory,
            uncharged_bytes: 0,
            receiving: Transfer::default(),
            sending: Transfer::default(),
            in_flight: VecDeque::new(),
            window: Window::default(),
            held: None,
            exclusive: false,
            outbox: Outbox::default(),
            requests: 0,
            closing: None,
            started: Instant::now(),
            deadlines,
            throttled_until: None,
        }
    }

    /// Serves the connection over `stream` until it closes.
    pub(super) async fn serve(mut self: Box<Self>, mut stream: Stream) -> CloseReason {
        let reason = self.run(&mut stream).await;
        if self.outbox.is_empty() {
            // Ignore errors: the peer may already have disconnected.
            let _ = stream.split().1.shut_down().await;
        }
        reason
    }

    async fn run(&mut self, stream: &mut Stream) -> CloseReason {
        // Each poll locks the token, so the threads must not share it.
        let drain = self.shared.drain.child_token();
        let (mut read, mut write) = stream.split();
        let mut drained = pin!(drain.cancelled());
        let mut tick = pin!(tokio::time::sleep(self.tick_period()));
        let mut tick_is_short = self.is_busy();
        let mut gathered = false;
        loop {
            if self.check_revocation() {
                return CloseReason::Revoked;
            }
            while self.start_requests() {
                tokio::task::yield_now().await;
            }
            if let Some(reason) = self.finished() {
                return reason;
            }
            if !gathered && !self.outbox.is_empty() && self.activity.is_saturated() {
                gathered = true;
                match self.gather(&mut read).await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(error) => return error.into(),
                }
            }
            if !tick_is_short && self.is_busy() {
                tick.as_mut().reset(Instant::now() + self.tick_period());
                tick_is_short = true;
            }
            let may_pop = self.outbox.bytes() < self.shared.config.max_unread;
            let uncharged = self.held.as_ref().filter(|held| held.charge.is_none()).map(|held| held.frame.len());
            let may_read = self.may_read() || self.watches_peer();
            let throttled_until = self.throttled_until;
            tokio::select! {
                biased;
                outcome = poll_fn(|cx| poll_outcome(&mut self.in_flight, may_pop, self.exclusive, cx)) => {
                    self.on_outcome(outcome);
                }
                written = self.outbox.write(&mut write), if !self.outbox.is_empty() => {
                    match written {
                        Ok(_) => gathered = false,
                        Err(error) => return error.into(),
                    }
                }
                charge = self.memory.requests.charge_or_overdraw(uncharged.unwrap_or(0)), if uncharged.is_some() => {
                    if let Some(held) = &mut self.held {
                        held.charge = Some(charge);
                    }
                }
                filled = self.reader.fill(&mut read, &self.memory), if may_read => match filled {
                    Ok(_) if self.reader.eof => self.info.departure.report(),
                    Ok(_) => {}
                    Err(error) => return error.into(),
                },
                () = wait_for_throttle(throttled_until), if throttled_until.is_some() => self.throttled_until = None,
                () = &mut drained, if self.closing.is_none() => match self.only_authenticates() {
                    true => return CloseReason::Shutdown,
                    false => self.closing = Some(CloseReason::Shutdown),
                },
                () = &mut tick => {
                    if let Some(reason) = self.on_tick() {
                        return reason;
                    }
                    tick_is_short = self.is_busy();
                    tick.as_mut().reset(Instant::now() + self.tick_period());
                }
            }
        }
    }

    /// Stops reading once the session is revoked, and returns whether its grace period is over. An idle connection
    /// finds out with its next tick.
    fn check_revocation(&mut self) -> bool {
        let Some(time) = self.info.login.revoked_at() else { return false };
        self.closing.get_or_insert(CloseReason::Revoked);
        time.elapsed() >= REVOCATION_GRACE
    }

    /// Whether the only work is a login. That may wait for an identity provider, and is of no use during a shutdown.
    fn only_authenticates(&self) -> bool {
        self.info.login.is_pending() && self.in_flight.len() == 1 && self.outbox.is_empty()
    }

    /// Yields to the thread's other connections, then reads any new requests so that their responses share a write with
    /// the queued ones. Returns whether anything was read.
    async fn gather(&mut self, read: &mut ReadSide<'_>) -> std::io::Result<bool> {
        tokio::task::yield_now().await;
        if !self.may_read() {
            return Ok(false);
        }
        self.reader.fill(read, &self.memory).now_or_never().transpose().map(|filled| filled.is_some())
    }

    /// Returns a close reason if a deadline has passed, or if others need the connection's memory.
    fn on_tick(&mut self) -> Option<CloseReason> {
        let observed = self.observe();
        let now = self.started.elapsed();
        if self.reader.frames.pending() == 0 {
            self.reader.release();
        }
        if self.info.departure.scheduled_close().is_some_and(|time| time <= Instant::now()) {
            self.closing.get_or_insert(CloseReason::Idle);
        }
        let position = |bytes| Position { requests: observed.requests, bytes };
        // A partial frame also waits for the peer while unread responses keep the connection from reading.
        let frame = if observed.unread { self.reader.frames.pending() } else { observed.frame };
        let received = (frame > 0).then(|| position(frame as u64 + observed.written));
        let receiving = self.receiving.on_tick(received, now);
        let sending = self.sending.on_tick(observed.unread.then(|| position(observed.written)), now);
        let response = sending.and_then(|_| self.outbox.share_buffers(&self.shared.memory.buffers));
        // So do the requests whose responses come after the unread ones.
        let held = self.held.as_ref().and_then(|held| held.charge.as_ref());
        let request = self.in_flight.iter().find_map(|request| request.charge.as_ref()).or(held);
        let delayed = [self.reader.charge.as_ref().zip(receiving), response.zip(sending), request.zip(sending)];
        let evicted =
            delayed.into_iter().flatten().find_map(|(charge, delay)| self.memory.evict(charge, delay, &self.info));
        evicted
            .or_else(|| self.memory.check_probation(now, &self.info))
            .or_else(|| self.deadlines.on_tick(observed, now))
    }

    fn is_busy(&self) -> bool {
        self.reader.frames.pending() > 0
            || !self.outbox.is_empty()
            || self.memory.is_on_probation()
            || self.info.departure.scheduled_close().is_some()
    }

    fn tick_period(&self) -> Duration {
        let deadlines = &self.shared.config.deadlines;
        if self.is_busy() {
            BUSY_TICK.min(deadlines.frame / 4).min(deadlines.stalled / 4)
        } else {
            IDLE_TICK.min(deadlines.idle / 4)
        }
        .max(Duration::from_millis(1))
    }

    fn observe(&self) -> Observation {
        Observation {
            requests: self.requests,
            in_flight: !self.in_flight.is_empty() || self.held.is_some() || self.info.departure.is_silence_expected(),
            written: self.outbox.written(),
            unread: !self.outbox.is_empty(),
            frame: if self.may_read() && !self.reader.waiting { self.reader.frames.pending() } else { 0 },
            proved: self.info.login.is_done(),
        }
    }

    /// Returns whether another request may start.
    fn may_start(&self) -> bool {
        !self.exclusive
            && self.throttled_until.is_none()
            && self.in_flight.len() < self.shared.config.max_in_flight
            && !self.is_window_full()
            && self.outbox.bytes() < self.shared.config.max_unread
    }

    /// The quorum's requests are exempt, because their sender bounds them.
    fn is_window_full(&self) -> bool {
        !self.window.is_open() && self.info.node.get().is_none() && self.shared.tuning.max_in_flight_time().is_some()
    }

    fn horizon(&self) -> Duration {
        self.shared.tuning.max_in_flight_time().unwrap_or(Duration::MAX)
    }

    fn may_read(&self) -> bool {
        self.closing.is_none() && !self.reader.eof && self.held.is_none() && self.may_start()
    }

    /// Returns whether to read once during an exclusive request, which shows whether the peer has gone.
    fn watches_peer(&self) -> bool {
        self.exclusive && self.info.departure.is_watched() && !self.reader.eof && self.reader.frames.pending() == 0
    }

    /// Returns the close reason once all started requests have completed and their responses are written.
    fn finished(&mut self) -> Option<CloseReason> {
        if !self.in_flight.is_empty() || self.held.is_some() || !self.outbox.is_empty() {
            return None;
        }
        if self.closing.is_some() {
            return self.closing.take();
        }
        self.reader.eof.then_some(CloseReason::PeerClosed)
    }

    /// Starts buffered requests as far as ordering and limits allow. Returns true if the time slice ended first.
    fn start_requests(&mut self) -> bool {
        while self.may_start() {
            // The previous frame may have advanced authentication.
            self.reader.frames.allow(self.info.login.max_request_size(self.shared.config.max_frame));
            self.reader.frames.set_raw_tokens(self.info.login.expects_raw_token());
            let held = match self.held.take() {
                Some(held) => held,
                None if self.closing.is_some() => break,
                None => match self.next_frame() {
                    Ok(Some(held)) => held,
                    Ok(None) => break,
                    Err(reason) => {
                        self.closing = Some(reason);
                        break;
                    }
                },
            };
            let pipelined = self.shared.service.is_pipelined(&held.frame);
            if !pipelined && !self.in_flight.is_empty() {
                self.held = Some(held);
                break;
            }
            let is_deep = self.in_flight.len() >= INITIAL_REQUESTS;
            let state = if is_deep { self.memory.requests.try_charge(STATE_BYTES) } else { None };
            if is_deep && state.is_none() {
                self.held = Some(held);
                break;
            }
            let is_covered =
                held.charge.is_none() && self.uncharged_bytes + held.frame.len() <= self.memory.allowance();
            let charge = match held.charge {
                None if !is_covered => self.memory.requests.try_charge(held.frame.len()),
                charge => charge,
            };
            // Produce requests waiting for replication may hold the entire budget, so other requests do not wait for
            // it here. They only run one at a time without it.
            let must_wait = || !self.in_flight.is_empty() || self.shared.service.waits_for_memory(&held.frame);
            if charge.is_none() && !is_covered && must_wait() {
                self.held = Some(PendingFrame { frame: held.frame, charge });
                break;
            }
            self.start(held.frame, charge, state, pipelined);
            if !pipelined && self.reader.frames.pending() > 0 && self.activity.turns.is_over() {
                return true;
            }
        }
        false
    }

    /// Returns the next complete frame. The first frames also show whose memory the connection uses.
    fn next_frame(&mut self) -> Result<Option<PendingFrame>, CloseReason> {
        let next = self.reader.next_frame()?;
        if !self.memory.is_identified()
            && let Some(frame) = next.as_ref().map(|next| &next.frame[..]).or(self.reader.frames.beginning())
            && let Some(peer) = self.shared.service.identify(&self.info, frame)
        {
            self.memory.identify(peer, &self.info)?;
        }
        Ok(next)
    }

    fn start(&mut self, frame: Bytes, charge: Option<Charge>, state: Option<Charge>, pipelined: bool) {
        self.requests += 1;
        let bytes = frame.len();
        let uncharged_bytes = if charge.is_none() { bytes } else { 0 };
        self.activity.record_request(bytes);
        let (polled, exclusive) = match self.shared.service.call(&self.info, frame) {
            Started::Done(outcome) => (Ok(outcome), false),
            Started::Running(future) => (first_poll(future), !pipelined),
            Started::Alone(future) => (first_poll(future), true),
        };
        let progress = match polled {
            Ok(Outcome::NoReply) => return self.respond(Outcome::NoReply),
            Ok(outcome) if self.in_flight.is_empty() => return self.respond(outcome),
            Ok(outcome) => {
                self.exclusive = matches!(outcome, Outcome::Close(_));
                Progress::Done(Some(outcome))
            }
            Err(future) => {
                self.exclusive = exclusive;
                Progress::Running(future)
            }
        };
        // Waiting for the response would admit a whole pipeline of requests beyond the quota.
        self.apply_throttle();
        // Only pipelined requests count as waiting; others may be waiting for data that has not been sent yet.
        let write = (pipelined && matches!(progress, Progress::Running(_))).then(|| self.enter_window(bytes));
        let counted = InFlightGuard::new(&self.shared.metrics);
        self.uncharged_bytes += uncharged_bytes;
        self.in_flight.push_back(InFlight {
            progress,
            charge,
            uncharged_bytes,
            write,
            _state: state,
            _counted: counted,
        });
    }

    fn enter_window(&mut self, request_bytes: usize) -> PendingWrite {
        let bytes = self.info.take_awaited_bytes(request_bytes);
        let started = self.started.elapsed();
        self.window.on_start(bytes, self.horizon(), started);
        if self.is_window_full() {
            self.shared.metrics.back_pressure.in_flight.add(1);
        }
        PendingWrite { bytes, started, _pending_ack: self.activity.pending_ack() }
    }

    fn on_outcome(&mut self, outcome: Outcome) {
        if let Some(request) = self.in_flight.pop_front() {
            self.uncharged_bytes -= request.uncharged_bytes;
            if let Some(write) = request.write {
                self.window.on_completion(write.bytes, write.started, self.horizon(), self.started.elapsed());
            }
        }
        // An exclusive request is always the last one in flight.
        self.exclusive &= !self.in_flight.is_empty();
        self.respond(outcome);
    }

    /// Mutes the connection for the throttle time that a handler has set, if any.
    fn apply_throttle(&mut self) {
        self.throttled_until =
            self.info.throttle_time.take().map(|time| Instant::now() + time).max(self.throttled_until);
    }

    fn respond(&mut self, outcome: Outcome) {
        self.apply_throttle();
        if self.info.login.has_failed() {
            self.closing = Some(CloseReason::InvalidRequest("SASL authentication failed".to_owned()));
        }
        match outcome {
            Outcome::Reply(mut reply) => {
                if let Err(reason) = self.memory.charge(&mut reply, &self.info) {
                    return self.respond(Outcome::Close(reason));
                }
                if reply.cold
                    && let Some(rate) = self.shared.tuning.catch_up_rate()
                {
                    self.outbox.limit_cold(&reply, rate);
                }
                self.outbox.push(reply);
            }
            Outcome::NoReply => {}
            Outcome::Close(reason) => {
                self.in_flight.clear();
                self.held = None;
                self.closing = Some(reason);
            }
        }
    }
}

/// Sleeps until the given time, or forever. Lazy, so an unthrottled connection sets no timer.
async fn wait_for_throttle(until: Option<Instant>) {
    match until {
        Some(until) => tokio::time::sleep_until(until).await,
        None => std::future::pending().await,
    }
}
