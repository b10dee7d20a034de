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
   * loopback, clients must authenticate; 127.0.0.1 and localhost also listen on ::1. Default: 127.0.0.1.
   */
  readonly host?: string | undefined;
  /**
   * In a container, the address of the machine on which its ports are published; it decides in place of host
   * whether clients must authenticate from the start.
   */
  readonly publishedHost?: string | undefined;
  /** The port for MQTT; 0 picks a free port. Default: 0. */
  readonly mqttPort?: number | undefined;
  /** The port for HTTP, the dashboard and MQTT over WebSocket; 0 picks a free port. Default: 0. */
  readonly httpPort?: number | undefined;
  /**
   * Give unauthenticated clients full access even if host is not loopback or they come through a proxy, until the
   * first user is added. Default: false.
   */
  readonly allowAnonymous?: boolean | undefined;
  /**
   * Treat an MQTT client as anonymous, instead of refusing it, if no user with a password has the name that it
   * sends; tokens and a login service still apply. Default: false.
   */
  readonly ignoreUnknownUsers?: boolean | undefined;
  /**
   * The origins of web pages and apps that may call this node (CORS), separated by commas; wildcards work as in
   * https://*.example.com and http://localhost:*, and * alone allows every origin, but only to publish and
   * subscribe while the node has no users.
   */
  readonly corsOrigins?: string | readonly string[] | undefined;
  /**
   * Additional host names to accept in the HTTP Host header, separated by commas, or * for any name; IP addresses,
   * names without a dot or under .localhost, .local, .internal, .home.arpa or .svc, this machine's name and the
   * names in tlsCert and corsOrigins always work; without this setting, a node that requires authentication
   * accepts any name, unless host is loopback.
   */
  readonly httpHosts?: string | readonly string[] | undefined;
  /**
   * The file with the server's TLS certificate and its chain; if it is set, the node opens the TLS ports, and the
   * plain ports listen only on loopback; the node reloads the file when it changes.
   */
  readonly tlsCert?: string | URL | undefined;
  /** The file with the TLS certificate's private key; omit it if the tlsCert file contains the key. */
  readonly tlsKey?: string | URL | undefined;
  /**
   * Enable mutual TLS (mTLS): clients may authenticate with a certificate from one of the CAs in this file; the
   * certificate's CN is the user's name, and each O is a group.
   */
  readonly tlsClientCa?: string | URL | undefined;
  /**
   * With tlsCert, keep the plain MQTT port open on host for devices that have no TLS; their passwords travel
   * unencrypted. Default: false.
   */
  readonly allowPlainMqtt?: boolean | undefined;
  /**
   * The port for MQTT over TLS, which opens with tlsCert; 0 picks a free port, and off disables the listener.
   * Default: 0.
   */
  readonly mqttsPort?: number | "off" | undefined;
  /** The port for HTTPS and secure WebSockets, which opens with tlsCert; 0 picks a free port. Default: 0. */
  readonly httpsPort?: number | undefined;
  /**
   * The addresses or networks of load balancers that may send the client's address in a PROXY protocol header
   * (version 1 or 2), separated by commas.
   */
  readonly proxyProtocolFrom?: string | readonly string[] | undefined;
  /**
   * The URL of an external authentication service (the login service) that checks passwords and tokens unknown to
   * the cluster; like adding the first user, this permanently enables authentication for the cluster.
   */
  readonly loginUrl?: string | URL | undefined;
  /** The file with a secret that the node sends to loginUrl as a bearer token. */
  readonly loginSecretFile?: string | URL | undefined;
  /** Trust only the CAs in this file for the certificate of loginUrl. */
  readonly loginCa?: string | URL | undefined;
  /**
   * How long the login service may take to respond; after that the client is told to try again. Text has a unit,
   * as in "5m"; a number counts milliseconds. Default: 5s.
   */
  readonly loginTimeout?: number | string | undefined;
  /**
   * How long the node caches a successful authentication by the login service; after a password is changed there,
   * the old one can still work for this long. Text has a unit, as in "5m"; a number counts milliseconds. Default:
   * 1m.
   */
  readonly loginCache?: number | string | undefined;
  /**
   * The maximum number of concurrent requests from this node to the login service; further requests are queued.
   * Default: 32.
   */
  readonly loginConcurrency?: number | undefined;
  /**
   * Let the login service's users create schedules, and delayed messages that are due after their authentication
   * expires. Default: false.
   */
  readonly loginAllowDelayed?: boolean | undefined;
  /** The ids and peer addresses of the nodes that start a new cluster together; give each of them the same list. */
  readonly initialCluster?: string | readonly string[] | Readonly<Record<number, string>> | undefined;
  /** Join the cluster of the node at this HTTP address; the new node becomes a voter once it has caught up. */
  readonly join?: string | URL | undefined;
  /** With join, join as a learner, which serves clients but never votes. Default: false. */
  readonly learner?: boolean | undefined;
  /** If this member has lost its data, rejoin the cluster automatically under a new id. Default: false. */
  readonly autoReplace?: boolean | undefined;
  /** Run as an edge of the members at these HTTP addresses: serve clients, but store nothing and never vote. */
  readonly edgeOf?: string | URL | readonly (string | URL)[] | undefined;
  /**
   * The number of worker processes that serve clients, to use more CPU cores; auto starts up to one fewer than the
   * number of cores, and none with fewer than 3 cores. Default: 0.
   */
  readonly workers?: number | "auto" | undefined;
  /**
   * The address on which this node listens for other nodes; by default it is the host in peerAdvertise or
   * initialCluster (0.0.0.0 if that is a host name), or 127.0.0.1 if neither is set.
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
   * How long the leader may be silent before the other nodes elect a new one; a longer time tolerates longer
   * pauses of a node, and a shorter time resumes writes sooner after a failure. Text has a unit, as in "5m"; a
   * number counts milliseconds. Default: 1s.
   */
  readonly electionTimeout?: number | string | undefined;
  /**
   * The highest cluster version (called behaviour in the API) that the cluster may adopt; set it so that you can
   * roll back an upgrade; release 2.0 has version 12.
   */
  readonly maxClusterVersion?: number | undefined;
  /**
   * The file with the secret that all nodes of the cluster share; it is required if any peer address is not
   * loopback.
   */
  readonly clusterSecretFile?: string | URL | undefined;
  /**
   * The file with a second cluster secret that the node accepts from other nodes; set it while you rotate the
   * secret.
   */
  readonly additionalClusterSecretFile?: string | URL | undefined;
  /** Create a topic when the first message is published to it. Default: true. */
  readonly autoCreate?: boolean | undefined;
  /**
   * Store the publisher's user name and MQTT client id with each message; the leader's setting applies, so give
   * every member the same one. Default: true.
   */
  readonly recordPublishers?: boolean | undefined;
  /**
   * Fsync syncs every message to disk before delivering or acknowledging it; acked, for a single node, delivers
   * QoS 0 messages at once and syncs them within five seconds; os waits for no sync, so a power cut loses
   * acknowledged messages too. Default: fsync.
   */
  readonly durability?: "fsync" | "acked" | "os" | undefined;
  /** The minimum severity to log; audit events are logged at every level except silent. Default: info. */
  readonly logLevel?: "debug" | "info" | "warn" | "error" | "fatal" | "silent" | undefined;
  /** Size the heap, caches and limits as in a container with this much memory, which includes any worker processes. */
  readonly memory?: number | string | undefined;
  /**
   * The maximum size of a message payload; by default 1/64 of each process's memory, at least 2MiB and at most
   * 8MiB.
   */
  readonly maxPayloadBytes?: number | string | undefined;
  /**
   * The maximum number of client connections; it applies separately to MQTT and HTTP, and with workers to each
   * worker process. Default: 20000.
   */
  readonly maxConnections?: number | undefined;
  /** The maximum number of topic filters that one MQTT client may subscribe to. Default: 50000. */
  readonly maxSubscriptions?: number | undefined;
  /**
   * The maximum number of new connections per second on each MQTT port (plain and TLS); further connections are
   * queued.
   */
  readonly admissionRate?: number | undefined;
  /**
   * The address at which MQTT clients reach this node (its TLS port, with tlsCert); the dashboard shows it, and
   * other nodes redirect their clients to it when they shut down; by default it is the address that the node
   * listens on, unless that is 0.0.0.0 or ::.
   */
  readonly mqttAdvertise?: string | undefined;
  /**
   * The maximum time for which a persistent MQTT session is kept after its client disconnects; 4294967295s means
   * forever. Text has a unit, as in "5m"; a number counts seconds. Default: 4294967295s.
   */
  readonly maxSessionExpiry?: number | string | undefined;
  /**
   * The maximum keep-alive interval of an MQTT client; an MQTT 5.0 client that asks for more, or for none, is told
   * to use this one; an MQTT 3.1.1 client cannot be notified, but the limit still applies to it, so it may be
   * disconnected while idle. Text has a unit, as in "5m"; a number counts seconds. Default: 65535s.
   */
  readonly maxKeepAlive?: number | string | undefined;
  /**
   * The disk space, on top of retentionBytes, for messages that are past their retention but that a persistent
   * session or a consumer has not received yet; auto is half of the size limit, and at least 1GiB. Default: auto.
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
  /** The maximum number of topics; each uses about 1 KiB of the node's memory. Default: 500000. */
  readonly maxTopics?: number | undefined;
  /**
   * How long messages are kept, unless their topic has a retention rule or its own retention age. Text has a unit,
   * as in "5m"; a number counts milliseconds. Default: forever.
   */
  readonly retentionAge?: number | string | undefined;
  /**
   * The disk space for the messages of all topics together, excluding the budgets of retention rules; it must be
   * more than twice messageSegmentBytes; auto is a fifth of the smallest member's disk and at least 1GiB, if there
   * is the free space, and does not count topics that have a rule. Default: auto.
   */
  readonly retentionBytes?: number | string | undefined;
  /** The size of each segment file of the Raft log. Default: 64MiB. */
  readonly logSegmentBytes?: number | string | undefined;
  /**
   * The size of each message segment file; disk space is freed by deleting or rewriting whole files. Default:
   * 64MiB.
   */
  readonly messageSegmentBytes?: number | string | undefined;
  /** The node takes a snapshot each time the Raft log has grown by this much. Default: 128MiB. */
  readonly snapshotLogBytes?: number | string | undefined;
}
