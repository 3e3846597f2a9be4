use std::collections::VecDeque;
use std::sync::mpsc;

use parking_lot::Mutex;

use super::*;

const HOUR: Duration = Duration::from_secs(3600);

type Answer = Result<u32, SaslError>;

/// Each call takes the next receiver, and hangs until that has an answer.
#[derive(Default)]
struct Scripted {
    calls: Mutex<VecDeque<mpsc::Receiver<Answer>>>,
    value: Mutex<Option<u32>>,
}

impl Scripted {
    fn expect_call(&self) -> mpsc::Sender<Answer> {
        let (sender, receiver) = mpsc::channel();
        self.calls.lock().push_back(receiver);
        sender
    }

    fn held(&self) -> Option<u32> {
        *self.value.lock()
    }
}

impl Source for Scripted {
    fn renew(&self) -> Result<Duration, SaslError> {
        let call = self.calls.lock().pop_front();
        let answer = call.and_then(|call| call.recv().ok());
        let value = answer.unwrap_or(Err(SaslError::Config("not in the script".into())))?;
        *self.value.lock() = Some(value);
        Ok(HOUR)
    }
}

fn start(name: &str, timeout: Duration) -> Renewed<Scripted> {
    let timing = Timing::of_server(1, 60_000, timeout);
    let description = Description { credential: Credential::Token, name: name.into(), settings: String::new(), timing };
    Renewed::new(description, Scripted::default()).unwrap()
}

fn is_reported(name: &str) -> bool {
    failures().iter().any(|failure| failure.text.contains(name))
}

#[tokio::test]
async fn a_login_waits_through_an_outage_but_not_through_a_refusal() {
    let renewed = start("outage", HOUR);
    let unavailable = Err(SaslError::Unavailable("503".into()));
    for answer in [unavailable.clone(), unavailable, Ok(1)] {
        renewed.source.expect_call().send(answer).unwrap();
    }
    assert_eq!(renewed.obtain(Scripted::held).await, Ok(1));
    assert_eq!(start("outage", HOUR).source.held(), Some(1), "users with the same settings share the value");

    let refused = start("refusal", HOUR);
    assert!(matches!(refused.obtain(Scripted::held).await, Err(SaslError::Config(_))));
    assert!(is_reported("refusal"));
}

#[test]
fn a_call_that_hangs_delays_neither_logins_nor_a_later_call() {
    let renewed = start("mount", Duration::from_millis(200));
    *renewed.source.value.lock() = Some(1);
    let _hanging = renewed.source.expect_call();
    let later = renewed.source.expect_call();
    assert!(matches!(renewed.renew(), Err(SaslError::Unavailable(_))));
    renewed.reread();
    assert_eq!(renewed.obtain_blocking(Scripted::held), Ok(1));
    while !is_reported("mount") {
        let _ = renewed.renew();
    }
    later.send(Ok(2)).unwrap();
    while renewed.source.held() != Some(2) {
        let _ = renewed.renew();
    }
}
