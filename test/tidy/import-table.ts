/**
 * Who may import what: the most specific row that names a file decides. A row's own directory is always allowed. Adding to this
 * table is the rarest of changes, and a reason goes with it.
 */

/** One row. A name that ends in `/` stands for all below it, and `*` for any one folder; `node:` and `npm:` alone stand for all of them. */
export interface Row {
  /** A directory (ends in `/`) or a file. */
  readonly files: string;
  readonly may: readonly string[];
}

/** Pure helpers that belong to no area. */
const COMMON = [
  "common/errors.ts",
  "common/format.ts",
  "common/rate-limited-log.ts",
  "common/resting-timer.ts",
  "common/search.ts",
  "common/fair-queue.ts",
  "common/job-notes.ts",
  "common/scheduler.ts",
  "src/base/errors.ts",
  "src/base/limits/",
];

/** Ports of time, chance, counting and logging, with their real versions beside them. */
const RUNTIME = "src/base/runtime/";

/** What a message, a command and an effect are. */
const VALUES = [
  "src/base/access/",
  "src/state-machine/command.ts",
  "src/state-machine/behaviour.ts",
  ...["alarms", "alarm-message", "alarm-rule", "criteria", "hearing"].map(
    (name) => `src/state-machine/alarms/${name}.ts`,
  ),
  "src/state-machine/delays/delay-view.ts",
  "src/state-machine/message-properties.ts",
  "src/state-machine/consumers/consumer-view.ts",
  "src/state-machine/effects.ts",
  "src/state-machine/sessions/session-view.ts",
  "src/state-machine/stream/calendar.ts",
];

const FEATURE_COMMANDS = "src/state-machine/*/commands.ts";

/** What edges have in common. */
const EDGES_SHARE = [
  "src/protocols/listen/",
  "src/protocols/connection-log.ts",
  "src/protocols/delay-rules.ts",
  "src/protocols/duration-rules.ts",
  "src/config/units.ts",
  "src/services/schedules/cron.ts",
  "src/config/zone.ts",
  "src/protocols/protocol-server.ts",
  "src/protocols/trace.ts",
  "src/protocols/past-rules.ts",
  "src/protocols/presence-rules.ts",
  "src/protocols/version-rules.ts",
  "src/protocols/retained-queue.ts",
  "src/protocols/socket-budget.ts",
];

/** What edges know of the node: its front, never its inside. */
const EDGE_VIEW = [
  ...COMMON,
  ...VALUES,
  RUNTIME,
  "src/replica/broker.ts",
  "src/replica/cluster-control.ts",
  "src/services/consumers/bridge/bridge-settings.ts",
  "src/services/consumers/bridge/link.ts",
  "src/services/consumers/bridge/mapping.ts",
  "src/services/consumers/consumers.ts",
  "src/services/consumers/failed-jobs.ts",
  "src/services/consumers/receipt.ts",
  "src/state-machine/transactions/merge-patch.ts",
  "src/services/consumers/sender.ts",
  "src/services/overview/",
  "src/services/presences.ts",
  "src/base/fields/",
  "src/services/requests/",
  "src/services/security/",
  "src/store/series/",
  ...EDGES_SHARE,
  "src/store/message-store.ts",
  "src/topics/subscriber.ts",
  "src/topics/filter-set.ts",
  "src/base/topic-names/topic-name.ts",
];

const STORE = [
  ...COMMON,
  "src/state-machine/message-properties.ts",
  "src/state-machine/command.ts",
  "src/state-machine/",
  "src/base/topic-names/topic-name.ts",
  "common/",
  "node:",
];

export const IMPORT_TABLE: readonly Row[] = [
  // Replication knows no topic and imports nothing of src/; only one file of it knows the engine.
  { files: "cluster/", may: ["common/", "node:"] },
  { files: "cluster/engine.ts", may: ["cluster/", "common/errors.ts", "npm:@coaty/consensus.raft"] },

  // Leaves.
  { files: "common/", may: [] },
  { files: "common/node-disk.ts", may: ["common/", "node:"] },
  { files: "src/base/errors.ts", may: ["common/errors.ts"] },
  { files: "src/base/limits/", may: ["src/base/errors.ts"] },
  {
    files: "src/base/runtime/",
    may: ["common/", "src/base/limits/", "node:", "npm:pino", "npm:prom-client"],
  },
  {
    files: "src/config/",
    may: [
      ...COMMON,
      "src/base/runtime/logger.ts",
      // What a topic filter is.
      "src/base/topic-names/topic-name.ts",
      "node:",
      "npm:zod",
      "npm:yaml",
    ],
  },

  // Pure: no Node, no npm.
  { files: "src/base/access/", may: [...COMMON, "src/base/topic-names/topic-name.ts"] },
  {
    files: "src/state-machine/",
    // Which shares a message is for is decided here, by the same pure tree that the edges' side of the broker uses.
    may: [
      ...COMMON,
      "src/state-machine/command.ts",
      "src/base/codec/",
      "src/state-machine/message-properties.ts",
      "src/base/access/",
      "src/base/fields/",
      "src/base/topic-names/topic-name.ts",
      "src/base/topic-names/topic-trie.ts",
    ],
  },

  // The only way to change state: commands and their encoding.
  { files: "src/commands/", may: [...COMMON, RUNTIME, "common/log-time.ts"] },
  // Each feature defines its commands as values, which know neither the state nor their bytes.
  { files: "src/state-machine/command.ts", may: [FEATURE_COMMANDS] },
  { files: FEATURE_COMMANDS, may: [FEATURE_COMMANDS, "src/base/access/model.ts"] },
  // Byte encoding without Node: the state machine's records use it too.
  { files: "src/base/codec/", may: ["src/base/errors.ts"] },
  // The envelope finds the codec of each command in the table of features.
  {
    files: "src/commands/",
    may: [
      "common/log-time.ts",
      "src/base/errors.ts",
      "src/commands/",
      "src/state-machine/access/codec.ts",
      "src/state-machine/behaviour.ts",
      "src/state-machine/features.ts",
    ],
  },

  // What is kept. One file knows lmdb.
  { files: "src/store/", may: STORE },
  // The chore that sums up a series where its blocks are read.
  ...["src/store/messages/series-scan.ts", "src/store/message-store.ts", "src/store/segment-store.ts"].map(
    (files) => ({
      files,
      may: [...STORE, "src/store/", "src/store/series/scan.ts"],
    }),
  ),
  // The program of a thread, which has no wiring around it.
  { files: "src/store/chores-worker.ts", may: ["src/store/", "common/", RUNTIME, "node:"] },
  {
    files: "src/store/state/lmdb-state-store.ts",
    may: ["src/store/", ...COMMON, "common/", "src/state-machine/", "node:", "npm:lmdb"],
  },

  // Fan-out on this node: reads the store through its port.
  {
    files: "src/topics/",
    may: [
      ...COMMON,
      RUNTIME,
      "src/state-machine/effects.ts",
      "src/store/message-store.ts",
      "src/base/topic-names/",
    ],
  },
  { files: "src/base/topic-names/", may: ["src/base/limits/limits.ts"] },

  // The fields of payloads, and their sums by steps of time.
  { files: "src/base/fields/", may: ["common/fields.ts", "src/base/limits/limits.ts"] },
  {
    files: "src/store/series/",
    may: [
      ...COMMON,
      ...VALUES,
      "common/fields.ts",
      "src/config/units.ts",
      "src/base/fields/",
      "src/config/zone.ts",
    ],
  },

  // Pulls, pushes and dead letters: reads the state and the store, and submits commands.
  {
    files: "src/services/consumers/",
    may: [
      ...COMMON,
      ...VALUES,
      RUNTIME,
      "src/replica/broker.ts",
      "src/state-machine/machine.ts",
      "src/store/message-store.ts",
      "src/base/topic-names/topic-name.ts",
      "src/topics/filter-set.ts",
    ],
  },

  {
    files: "src/services/requests/",
    may: [
      ...COMMON,
      RUNTIME,
      "src/base/access/",
      "src/replica/broker.ts",
      "src/commands/",
      "src/base/fields/",
      "src/state-machine/behaviour.ts",
      "src/state-machine/effects.ts",
      "src/base/topic-names/topic-name.ts",
      "src/topics/filter-set.ts",
      "src/topics/subscriber.ts",
    ],
  },
  {
    files: "src/services/presences.ts",
    may: [...COMMON, RUNTIME, "src/base/access/", "src/replica/broker.ts"],
  },

  // The calendar, which the machine must not know, and the leader's task that proposes occurrences.
  {
    files: "src/services/schedules/",
    may: [
      ...COMMON,
      RUNTIME,
      "cluster/",
      "src/state-machine/command.ts",
      "src/config/units.ts",
      "src/config/zone.ts",
      "src/services/security/usage.ts",
      "src/state-machine/",
      "npm:croner",
    ],
  },

  // Joins replication, machine, store and topic brokers; its edges are ports.
  {
    files: "src/replica/",
    may: [
      ...COMMON,
      RUNTIME,
      "cluster/",
      "common/",
      "src/base/access/",
      "src/replica/broker.ts",
      "src/replica/cluster-control.ts",
      "src/commands/",
      // Sizes in log lines are written as in the settings.
      "src/config/units.ts",
      "src/state-machine/",
      "src/store/",
      "src/base/topic-names/",
      "src/topics/",
      "node:",
      "npm:zod",
    ],
  },
  // A replica without a disk, and the link by which a member feeds it.
  {
    files: "src/replica/feed/",
    may: [
      ...COMMON,
      RUNTIME,
      "cluster/",
      "src/replica/broker.ts",
      "src/commands/",
      "src/replica/",
      "src/state-machine/",
      "src/store/",
      "src/topics/filter-set.ts",
    ],
  },
  {
    files: "src/replica/feed/net/",
    may: [...COMMON, RUNTIME, "cluster/", "src/config/hosts.ts", "src/replica/feed/link.ts", "node:"],
  },
  // Replaces a member's damaged files, and reports in the shape that operators get.
  {
    files: "src/services/repair/",
    may: [
      ...COMMON,
      RUNTIME,
      "cluster/",
      "common/",
      "src/services/overview/damage.ts",
      "src/replica/",
      "src/state-machine/behaviour.ts",
      "src/store/",
      "node:path",
    ],
  },
  // A replica's state as a file, and as the beginning of a new cluster.
  {
    files: "src/services/backup/",
    may: [
      ...COMMON,
      RUNTIME,
      "cluster/",
      "common/",
      "src/commands/",
      "src/replica/",
      "src/state-machine/",
      "src/store/",
      "node:",
    ],
  },
  {
    files: "src/replica/broker.ts",
    may: [...VALUES, "src/store/message-store.ts", "src/topics/filter-set.ts", "src/topics/subscriber.ts"],
  },
  { files: "src/replica/cluster-control.ts", may: ["src/replica/broker.ts"] },

  // Figures for operators: reads the node, changes nothing.
  {
    files: "src/services/overview/",
    may: [
      ...COMMON,
      RUNTIME,
      "src/base/access/",
      "src/base/topic-names/topic-name.ts",
      "src/replica/broker.ts",
      "src/state-machine/command.ts",
      "src/services/consumers/bridge/bridge-settings.ts",
      "src/services/retention/housekeeping.ts",
      "src/services/retention/rule-advice.ts",
      "src/services/retention/rule-keeper.ts",
      "src/state-machine/",
      "src/store/message-store.ts",
      "src/base/topic-names/",
      "src/topics/filter-set.ts",
      "node:timers/promises",
      "npm:zod",
    ],
  },

  // Bytes to commands, batches to bytes. One edge knows nothing of another, but some things are the same for all.
  { files: "src/protocols/protocol-server.ts", may: ["src/services/overview/"] },
  {
    files: "src/protocols/connection-log.ts",
    may: [RUNTIME, "src/protocols/protocol-server.ts", "src/services/overview/clients/events.ts"],
  },
  // A delay is written as the times of the settings are.
  {
    files: "src/protocols/delay-rules.ts",
    may: [
      ...COMMON,
      "src/state-machine/command.ts",
      "src/config/units.ts",
      "src/services/schedules/cron.ts",
      "src/base/topic-names/topic-name.ts",
    ],
  },
  { files: "src/protocols/version-rules.ts", may: EDGE_VIEW },
  { files: "src/protocols/past-rules.ts", may: [...EDGE_VIEW, "src/config/units.ts"] },
  { files: "src/protocols/duration-rules.ts", may: [...COMMON, "src/config/units.ts"] },
  {
    files: "src/protocols/presence-rules.ts",
    may: [...EDGE_VIEW, "src/config/units.ts", "src/protocols/duration-rules.ts"],
  },
  { files: "src/protocols/trace.ts", may: [...COMMON, ...VALUES, "node:http", "npm:zod"] },
  { files: "src/protocols/socket-budget.ts", may: [] },
  { files: "src/protocols/retained-queue.ts", may: EDGE_VIEW },
  {
    files: "src/protocols/http/",
    // How a peer's address is written is the same in a setting and in a request.
    may: [
      ...EDGE_VIEW,
      "src/config/peer-address.ts",
      // Series and previews read payloads as the dashboard does.
      "common/changing-fields.ts",
      "common/raster.ts",
      "common/fields.ts",
      // A misspelt parameter gets the same help as a misspelt flag.
      "src/config/nearest.ts",
      // A pull's wait is written as the times of the settings are, and loopback is what it is for --host.
      "src/config/units.ts",
      "src/config/hosts.ts",
      // The routes of consumers make and show destinations.
      "src/protocols/webhook/destination.ts",
      "src/protocols/bridge/address.ts",
      "src/protocols/bridge/destination.ts",
      "src/protocols/bridge/topic-checks.ts",
      "node:",
      "npm:fastify",
      "npm:ws",
      "npm:zod",
    ],
  },
  { files: "src/protocols/webhook/", may: [...EDGE_VIEW, "src/config/", "node:"] },
  {
    files: "src/protocols/bridge/",
    may: [
      ...EDGE_VIEW,
      "src/protocols/webhook/",
      "src/protocols/mqtt-client/",
      "node:",
      "npm:mqtt-packet",
      "npm:ws",
    ],
  },
  // The client of bridges and the import reads packets with the server's code.
  {
    files: "src/protocols/mqtt-client/",
    may: ["src/protocols/mqtt/packets/", "node:stream", "npm:mqtt-packet"],
  },
  // Ports, TLS and the PROXY protocol for both edges; addresses are read as the settings have them.
  { files: "src/protocols/listen/", may: [...EDGE_VIEW, "src/config/", "node:"] },
  { files: "src/protocols/mqtt/", may: [...EDGE_VIEW, "src/config/peer-address.ts", "node:"] },
  // Bytes and values: pure, so that any bytes can be tried on it.
  {
    files: "src/protocols/mqtt/packets/",
    may: [...COMMON, "src/state-machine/command.ts", "src/base/topic-names/topic-name.ts", "node:buffer"],
  },

  // Who may do what: proofs of identity, and the gate that edges ask.
  {
    files: "src/services/security/",
    may: [
      ...COMMON,
      RUNTIME,
      "src/base/access/",
      "src/replica/broker.ts",
      "src/config/",
      "src/base/topic-names/topic-name.ts",
      "node:",
      "npm:hash-wasm",
      "npm:jose",
      "npm:zod",
    ],
  },

  // The wiring may import everything but the command line.
  {
    files: "src/node/",
    may: [
      ...COMMON,
      RUNTIME,
      "cluster/",
      "common/",
      "src/services/backup/",
      "src/replica/broker.ts",
      "src/replica/cluster-control.ts",
      "src/commands/",
      "src/config/",
      "src/services/consumers/",
      "src/protocols/",
      "src/replica/feed/",
      "src/services/overview/",
      "src/services/repair/",
      "src/replica/",
      "src/services/schedules/",
      "src/services/security/",
      "src/state-machine/",
      "src/store/",
      "src/topics/",
      "src/node/workers/",
      "node:",
      "npm:zod",
    ],
  },
  // The child processes of a node, and the ways between them and it.
  {
    files: "src/node/workers/",
    may: [
      ...COMMON,
      RUNTIME,
      "src/config/",
      "src/protocols/",
      "src/replica/feed/net/",
      "src/services/security/",
      "node:",
    ],
  },
  // The serving half needs neither Raft nor a store on disk.
  {
    files: "src/node/serving.ts",
    may: [
      ...COMMON,
      "src/commands/",
      "src/services/consumers/",
      "src/node/ports.ts",
      "src/services/presences.ts",
      "src/services/requests/",
      "src/base/runtime/stall-watch.ts",
      "src/state-machine/behaviour.ts",
      "src/state-machine/effects.ts",
      "src/replica/",
      "src/topics/",
    ],
  },
  // A node in another program's process. Only its thread loads the node, and the host's side uses the client.
  {
    files: "src/embed/",
    may: [
      ...COMMON,
      RUNTIME,
      "src/config/",
      "src/services/security/login-question.ts",
      "node:",
      "npm:jangada",
    ],
  },
  {
    files: "src/embed/streams/",
    may: ["src/embed/broker.ts", "src/embed/log.ts", "node:", "npm:jangada"],
  },
  {
    files: "src/embed/fastify/",
    may: [
      "src/embed/server.ts",
      "src/embed/streams/",
      "node:",
      "npm:jangada",
      "npm:fastify",
      "npm:@fastify/sse",
    ],
  },
  {
    files: "src/embed/jangada-thread.ts",
    may: [...COMMON, RUNTIME, "src/config/", "src/embed/", "src/node/", "node:"],
  },
  {
    files: "src/cli/",
    may: [
      ...COMMON,
      RUNTIME,
      "src/config/config.ts",
      "src/config/",
      "src/node/launch.ts",
      "src/node/lifecycle.ts",
      "src/node/node.ts",
      "src/base/access/",
      "src/services/overview/damage.ts",
      "src/services/overview/report.ts",
      "src/services/backup/",
      "src/services/security/",
      "src/base/topic-names/topic-name.ts",
      // `series` writes its rows, and `pub --records` its times, as a node does.
      "src/state-machine/message-properties.ts",
      "src/config/zone.ts",
      "src/store/series/",
      // `cluster status` words a member's progress as that member's log does.
      "cluster/catch-ups.ts",
      "src/replica/catch-up-watch.ts",
      "src/services/retention/rule-advice.ts",
      // `doctor` tries the disk with the node's own code.
      "common/node-disk.ts",
      "src/replica/data-directory.ts",
      "src/store/file-system.ts",
      "src/store/state/lmdb-binary.ts",
      // The same for everybody: how a chat is written down, and what a node's figures say.
      "clients/chat/words.ts",
      "clients/figures.ts",
      // Retries, following a stream and addresses are the client package's.
      "clients/js/src/",
      "src/protocols/mqtt-client/",
      "node:",
      "npm:@peculiar/x509",
      "npm:js-yaml",
      "npm:mqtt",
      "npm:mqtt-packet",
      "npm:pino-pretty",
      "npm:reflect-metadata",
      "npm:ws",
      "npm:yaml",
      "npm:zod",
    ],
  },

  // Outside programs: they see the node as users do, over the network.
  {
    files: "clients/",
    may: [
      "common/changing-fields.ts",
      "common/fields.ts",
      "common/format.ts",
      "common/raster.ts",
      "node:",
      "npm:",
    ],
  },
  { files: "load/", may: ["node:", "npm:"] },
];
