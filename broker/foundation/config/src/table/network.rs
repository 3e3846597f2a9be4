//! Listeners, connections, requests.

use super::{OWN_SOCKETS, OWN_THREADS};
use crate::key::Valid::{Any, AtLeast, Between, OneOf, OneOfIgnoringCase};
use crate::key::keys;

keys! { pub(super) KEYS:
    "advertised.listeners" List None, High ReadOnly Any, Honoured
        "Addresses advertised to clients, if different from listeners. Needed behind NAT, in containers, or when \
         binding a wildcard address.";
    "allow.insecure.listeners" Boolean Some("false"), High ReadOnly Any, Honoured
        "Allows unauthenticated listeners on addresses reachable from other machines. Any client that can reach \
         the port can then read, write and delete all data.";
    "connections.max.idle.ms" Long Some("600000"), Medium ReadOnly Any, Honoured
        "A connection that sends nothing for this long is closed.";
    "console.allowed.hosts" List Some(""), Medium ReadOnly Any, Honoured
        "Host names under which the console responds, besides IP addresses, localhost and the hosts of this node's \
         listeners. *.example.com matches subdomains.";
    "console.enable" Text Some("auto"), Medium ReadOnly OneOfIgnoringCase(&["auto", "true", "false"]), Honoured
        "Serves the console and its JSON API on http.listener. With auto, only if that is a loopback address.";
    "http.authentication.enable" Boolean Some("false"), Medium ReadOnly Any, Honoured
        "Requires a login and Describe on the cluster for /metrics and /metrics/clients. Health probes never need a \
         login.";
    "http.listener" Text Some("127.0.0.1:9644"), Medium ReadOnly Any, Honoured
        "Address of the HTTP server for the console, /metrics, /healthz, /livez and /readyz. Empty disables it.";
    "http.login.listener.name" Text None, Low ReadOnly Any, Honoured
        "The listener whose authentication and TLS settings apply to the HTTP server. By default, one that \
         authenticates clients if there is one.";
    "http.metrics.max.bytes" Int Some("8388608"), Low ReadOnly AtLeast(1_048_576), Honoured
        "Maximum size of a response of /metrics or /metrics/clients. Beyond it the largest metrics lose series, which \
         goatq_metrics_omitted_series counts.";
    "http.ssl.enable" Boolean Some("false"), Medium ReadOnly Any, Honoured
        "Makes the HTTP server, the schema registry and the SQS API use TLS, with the login listener's key unless \
         listener.name.http.ssl.* gives another.";
    "http.ssl.proxy.enable" Boolean Some("false"), Medium ReadOnly Any, Honoured
        "Declares that a proxy ends TLS in front of the HTTP server and the schema registry. They then take passwords \
         and tokens without TLS, although the login listener has TLS.";
    "inter.broker.listener.name" Text None, Medium ReadOnly Any, Honoured
        "Name of the listener used for inter-broker traffic. Must be defined in listeners.";
    "listener.security.protocol.map" Text Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
        Low ReadOnly Any, Honoured
        "Security protocol of each listener name, as NAME:PROTOCOL pairs: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.";
    "listeners" List Some("PLAINTEXT://127.0.0.1:9092"), High ReadOnly Any, Honoured
        "Comma-separated listeners to bind, as NAME://host:port. An empty host or 0.0.0.0 binds all interfaces. \
         A non-loopback listener without SASL also requires allow.insecure.listeners.";
    "max.connection.creation.rate" Int Some("2147483647"), Medium Cluster AtLeast(0), Honoured
        "Maximum new connections per second across all listeners. Excess connections wait in the backlog.";
    "max.connections" Int Some("2147483647"), Medium Cluster AtLeast(0), Honoured
        "Maximum number of connections across all listeners, capped by the process's open file limit.";
    "max.connections.per.ip" Int Some("2147483647"), Medium Cluster AtLeast(0), Honoured
        "Maximum number of connections per IP address. 0 requires max.connections.per.ip.overrides.";
    "max.connections.per.ip.overrides" Text Some(""), Medium Cluster Any, Honoured
        "Per-address overrides of max.connections.per.ip, as comma-separated host:number pairs.";
    "max.in.flight.ms.per.connection" Int Some("500"), Low Cluster AtLeast(1), Honoured
        "The broker reads a further request from a connection only while it can complete the earlier ones in about \
         this time. Keep it above three round trips between brokers. A lower value shortens the wait of clients that \
         share a partition with a bulk load.";
    "max.in.flight.requests.per.connection" Int Some("1024"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum number of in-flight requests per connection. At the limit, the broker stops reading from the \
         connection.";
    "network.thread.linger.us" Int Some("0"), Low Cluster Between(0, 10_000), Honoured
        "Microseconds that a network thread sleeps after small requests, so that one wake-up serves several. Saves CPU \
         time at high request rates, and adds as much latency.";
    "network.thread.time.slice.us" Int Some("500"), Low Cluster AtLeast(0), Honoured
        "A client connection that occupies its network thread for longer than this many microseconds at a time lets \
         the other connections go first. 0 serves connections in the order in which they become ready.";
    "num.io.threads" Int Some("8"), High Cluster AtLeast(1), Inert OWN_THREADS;
    "num.network.threads" Int Some("3"), High Cluster AtLeast(1), Honoured
        "Number of network threads. Each reads, processes and responds to the requests on its own connections. \
         Defaults to one per core. A dynamic value is capped at the number of cores or the static value, whichever is \
         higher, and applies to new connections.";
    "queued.max.request.bytes" Long Some("-1"), Medium ReadOnly Any, Honoured
        "Total memory for in-flight requests, in bytes. Must be at least socket.request.max.bytes. If it is set, \
         unread responses get as much. -1 leaves both to the node's memory budget.";
    "queued.max.requests" Int Some("500"), High ReadOnly AtLeast(1), Inert OWN_THREADS;
    "request.frame.timeout.ms" Long Some("30000"), Medium ReadOnly AtLeast(1), Honoured
        "The broker closes a connection whose incomplete request grows by less than 1 KiB in this time, plus one \
         second for each 64 KiB already received.";
    "request.timeout.ms" Int Some("30000"), High ReadOnly Any, Honoured
        "How long the broker waits for the controller when a request specifies no timeout.";
    "response.send.timeout.ms" Long Some("60000"), Medium ReadOnly AtLeast(1), Honoured
        "A client that does not read its responses for this long is disconnected.";
    "schema.registry.listener" Text None, Medium ReadOnly Any, Honoured
        "Address of the schema registry's API on a broker, such as 0.0.0.0:8081. The registry is off without it. TLS \
         and logins follow the http.* settings.";
    "security.inter.broker.protocol" Text Some("PLAINTEXT"),
        Medium ReadOnly OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), Honoured
        "Selects the inter-broker listener by security protocol, as an alternative to \
         inter.broker.listener.name.";
    "socket.connection.setup.timeout.max.ms" Long Some("30000"), Medium ReadOnly Any, Inert OWN_SOCKETS;
    "socket.connection.setup.timeout.ms" Long Some("10000"), Medium ReadOnly Any, Honoured
        "How long a client or another node may take to complete TLS and SASL. Lower values count as 10000.";
    // The backlog absorbs reconnect storms after a restart. Kafka's fixed buffer sizes would limit a connection to
    // 100 KiB per round trip.
    "socket.listen.backlog.size" Int Some("4096"), Medium ReadOnly AtLeast(1), Honoured
        "Maximum number of connections waiting to be accepted, capped by the OS limit.";
    "socket.receive.buffer.bytes" Int Some("-1"), High ReadOnly Any, Honoured
        "Receive buffer size of client sockets, in bytes. The default, -1, lets the OS size it.";
    "socket.request.max.bytes" Int Some("104857600"), High ReadOnly AtLeast(1), Honoured
        "Maximum request size in bytes. A larger size prefix closes the connection before any memory is \
         allocated.";
    "socket.send.buffer.bytes" Int Some("-1"), High ReadOnly Any, Honoured
        "Send buffer size of client sockets, in bytes. The default, -1, lets the OS size it.";
    "sqs.account.id" Text Some("000000000000"), Low ReadOnly Any, Honoured
        "The account in the queue URLs and ARNs that the SQS API returns.";
    "sqs.listener" Text None, Medium ReadOnly Any, Honoured
        "Address of the SQS API on a broker, such as 0.0.0.0:9324. The API is off without it. TLS follows the http.* \
         settings.";
    "sqs.max.connections" Int None, Low ReadOnly AtLeast(1), Honoured
        "Maximum connections to the SQS API; a further one replaces the longest idle one. By default a quarter of the \
         limit on open files, up to 20,000.";
}
