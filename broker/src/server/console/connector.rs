//! Lets the administration client act as the console's user.

use std::io;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_admin::cluster::Broker;
use goatq_admin::{Connection, Connector};
use goatq_api::relay::User;

pub(super) struct UserConnector(pub(super) User);

impl Connector for UserConnector {
    fn connect<'a>(&'a self, broker: Option<&'a Broker>) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        let connection = UserConnection { user: self.0.clone(), broker: broker.map(|broker| broker.id) };
        Box::pin(async { Ok(Box::new(connection) as Box<dyn Connection>) })
    }
}

struct UserConnection {
    user: User,
    broker: Option<i32>,
}

impl Connection for UserConnection {
    fn exchange(&mut self, request: Vec<Bytes>) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(self.user.exchange(self.broker, request))
    }
}
