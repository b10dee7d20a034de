/** The settings of `jangada serve` as options. test/unit/embed/settings.test.ts writes this file from their table. */
export interface BrokerSettings {
  /** This node's id; each node of a cluster needs a different one. Default: 1. */
  readonly nodeId?: number | string | undefined;
  /** Run one node without a cluster; this is turned off when initialCluster or join is given. Default: true. */
  readonly singleNode?: boolean | undefined;
  /**
   * The directory for all of the node's data; it is created if it is missing, and only one node can use it at a
   * time. Default: a temporary folder.
   */
  readonly dataDir?: string | URL | undefined;
  /**
   * The address on which MQTT and HTTP listen; 0.0.0.0 lets other machines connect; on any address other than
   * loopback, clients must log in; 127.0.0.1 and localhost also listen on ::1. Default: 127.0.0.1.
   */
  readonly host?: string | undefined;
  /** The port for MQTT; 0 picks a free port. Default: 0. */
  readonly mqttPort?: number | undefined;
  /** The port for HTTP, the dashboard and MQTT over WebSocket; 0 picks a free port. Default: 0. */
  readonly httpPort?: number | undefined;
  /**
   * Let clients do everything without a login even if host is not loopback, until the first user is added.
   * Default: false.
   */
  readonly allowAnonymous?: boolean | undefined;
  /**
   * The origins of web pages and apps that may call this node, separated by commas; wildcards work as in
   * https://*.example.com and http://localhost:*, and * alone allows every origin.
   */
  readonly corsOrigins?: string | readonly string[] | undefined;
  /**
   * More host names that HTTP requests may use, separated by commas, or * for any name; IP addresses, localhost,
   * this machine's name and the names in tlsCert and corsOrigins always work; without this setting, a node whose
   * host is not loopback accepts any name.
   */
  readonly httpHosts?: string | readonly string[] | undefined;
  /**
   * The server's certificate with its chain; with it the node opens the TLS ports, and the plain ports listen only
   * on loopback; the node reloads the file when it changes.
   */
  readonly tlsCert?: string | URL | undefined;
  /** The certificate's private key; leave it out if the key is in the file of tlsCert. */
  readonly tlsKey?: string | URL | undefined;
  /**
   * Let clients log in with a certificate from one of the CAs in this file; the certificate's CN is the user's
   * name, and each O is a group.
   */
  readonly tlsClientCa?: string | URL | undefined;
  /**
   * With tlsCert, keep the plain MQTT port open on host for devices that have no TLS; their passwords travel
   * unencrypted. Default: false.
   */
  readonly allowPlainMqtt?: boolean | undefined;
  /** The port for MQTT over TLS, which opens with tlsCert; 0 picks a free port, and off opens none. Default: 0. */
  readonly mqttsPort?: number | "off" | undefined;
  /** The port for HTTPS and secure WebSockets, which opens with tlsCert; 0 picks a free port. Default: 0. */
  readonly httpsPort?: number | undefined;
  /**
   * The addresses or networks of load balancers that may send the client's address in a PROXY header (version 1 or
   * 2), separated by commas.
   */
  readonly proxyProtocolFrom?: string | readonly string[] | undefined;
  /**
   * Ask the service at this address about the passwords and tokens that the cluster does not know; this closes the
   * cluster for good, as the first user does.
   */
  readonly loginUrl?: string | URL | undefined;
  /** The file with a secret that the node sends to loginUrl as a bearer token. */
  readonly loginSecretFile?: string | URL | undefined;
  /** Trust only the CAs in this file for the certificate of loginUrl. */
  readonly loginCa?: string | URL | undefined;
  /**
   * How long the login service may take to answer; after that the client is told to try again. Text has a unit, as
   * in "5m"; a number counts milliseconds. Default: 5s.
   */
  readonly loginTimeout?: number | string | undefined;
  /**
   * How long the node remembers that the login service has accepted a client; a password that was changed there
   * works for this long. Text has a unit, as in "5m"; a number counts milliseconds. Default: 1m.
   */
  readonly loginCache?: number | string | undefined;
  /**
   * The most questions that the login service gets at once from this node; further logins wait their turn.
   * Default: 32.
   */
  readonly loginConcurrency?: number | undefined;
  /** The ids and peer addresses of the nodes that start a new cluster together; give each of them the same list. */
  readonly initialCluster?: string | readonly string[] | Readonly<Record<number, string>> | undefined;
  /** Join the cluster of the node at this HTTP address; the new node becomes a voter once it has caught up. */
  readonly join?: string | URL | undefined;
  /** With join, join as a learner, which serves clients but never votes. Default: false. */
  readonly learner?: boolean | undefined;
  /** Run as an edge of the members at these HTTP addresses: serve clients, but store nothing and never vote. */
  readonly edgeOf?: string | URL | readonly (string | URL)[] | undefined;
  /**
   * Serve the clients in this many child processes, to use more cores; auto takes one for each core but one, and
   * none below 3 cores. Default: 0.
   */
  readonly workers?: number | "auto" | undefined;
  /**
   * The address on which this node listens for other nodes; by default it is the host in peerAdvertise or
   * initialCluster (0.0.0.0 if that is a host name), or 127.0.0.1 without those.
   */
  readonly peerHost?: string | undefined;
  /**
   * The port on which this node listens for other nodes; by default it is this node's port in initialCluster; 0
   * picks a free port.
   */
  readonly peerPort?: number | undefined;
  /** The address at which other nodes reach this one, if it differs from the address that this node listens on. */
  readonly peerAdvertise?: string | undefined;
  /**
   * How long the leader may be silent before the others elect a new one; a longer time tolerates longer pauses of
   * a node, and a shorter time resumes writes sooner after a failure. Text has a unit, as in "5m"; a number counts
   * milliseconds. Default: 1s.
   */
  readonly electionTimeout?: number | string | undefined;
  /**
   * Keep the cluster from adopting a higher cluster version (behaviour), so that you can roll back an upgrade;
   * release 1.0.0 has version 8.
   */
  readonly maxClusterVersion?: number | undefined;
  /**
   * The file with the secret that all nodes of the cluster share; it is required if any peer address is not
   * loopback.
   */
  readonly clusterSecretFile?: string | URL | undefined;
  /** Create a topic when the first message is published to it. Default: true. */
  readonly autoCreate?: boolean | undefined;
  /**
   * Fsync acknowledges a message once it is on disk; os acknowledges it once it is in the page cache, so a power
   * failure loses the latest messages and usually makes the node's data directory unusable. Default: fsync.
   */
  readonly durability?: "fsync" | "os" | undefined;
  /**
   * Log lines of this level and of more severe ones; audit lines are logged at every level except silent. Default:
   * info.
   */
  readonly logLevel?: "debug" | "info" | "warn" | "error" | "fatal" | "silent" | undefined;
  /** The largest payload that a message may have. Default: 2MiB. */
  readonly maxPayloadBytes?: number | string | undefined;
  /**
   * The most connections that the node accepts; MQTT and HTTP each get this many, and with workers they do so at
   * each worker process. Default: 20000.
   */
  readonly maxConnections?: number | undefined;
  /** The most topic filters that one MQTT client may subscribe to. Default: 50000. */
  readonly maxSubscriptions?: number | undefined;
  /**
   * The most new connections that each MQTT port (plain and TLS) accepts in a second; further clients wait their
   * turn.
   */
  readonly admissionRate?: number | undefined;
  /**
   * The address at which MQTT clients reach this node (its TLS port, with tlsCert); the dashboard shows it, and
   * other nodes send their clients to it when they stop; by default it is the address that the node listens on,
   * unless that is 0.0.0.0 or ::.
   */
  readonly mqttAdvertise?: string | undefined;
  /**
   * The longest time for which an MQTT session is kept after its client disconnects; 4294967295s means for ever.
   * Text has a unit, as in "5m"; a number counts seconds. Default: 4294967295s.
   */
  readonly maxSessionExpiry?: number | string | undefined;
  /**
   * The longest keep-alive that an MQTT client may have; an MQTT 5.0 client that asks for more, or for none, is
   * told to use this one; an MQTT 3.1.1 client cannot be told, and is disconnected if it stays silent for longer.
   * Text has a unit, as in "5m"; a number counts seconds. Default: 65535s.
   */
  readonly maxKeepAlive?: number | string | undefined;
  /**
   * The disk space, on top of retentionBytes, for messages that are past their retention but that a kept session
   * or a consumer has not received yet. Default: 1GiB.
   */
  readonly sessionBacklogBytes?: number | string | undefined;
  /**
   * Topic filters that no MQTT client may subscribe to, separated by commas; only these exact filters are refused,
   * so # does not forbid room/#.
   */
  readonly denySubscribe?: string | readonly string[] | undefined;
  /**
   * The addresses to which consumers may push: public, private, loopback or networks such as 10.0.0.0/24,
   * separated by commas, or none; link-local and cloud metadata addresses are always refused. Default:
   * public,private,loopback.
   */
  readonly pushNetworks?: string | readonly string[] | undefined;
  /**
   * How often the node publishes its $SYS topics; 0 turns them off. Text has a unit, as in "5m"; a number counts
   * milliseconds. Default: 10s.
   */
  readonly sysInterval?: number | string | undefined;
  /** The most topics that may exist; each takes about 1 KiB of the node's memory. Default: 500000. */
  readonly maxTopics?: number | undefined;
  /**
   * How long messages are kept, unless their topic has a retention rule or its own age. Text has a unit, as in
   * "5m"; a number counts milliseconds. Default: 24h.
   */
  readonly retentionAge?: number | string | undefined;
  /**
   * The disk space for the messages of all topics together, beside the budgets of retention rules; it must be more
   * than twice messageSegmentBytes. Default: 1GiB.
   */
  readonly retentionBytes?: number | string | undefined;
  /** The size of one file of the Raft log. Default: 64MiB. */
  readonly logSegmentBytes?: number | string | undefined;
  /** The size of one file of messages; the oldest messages are removed in steps of this size. Default: 64MiB. */
  readonly messageSegmentBytes?: number | string | undefined;
  /** The node takes a snapshot each time the Raft log has grown by this much. Default: 128MiB. */
  readonly snapshotLogBytes?: number | string | undefined;
}
