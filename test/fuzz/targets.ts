/** The list of fuzz targets. It imports none of them, because their decoders must be instrumented when they are loaded. */
import type { TargetPlace } from "./target.ts";

export const TARGETS: readonly TargetPlace[] = [
  {
    name: "mqtt-packets",
    module: "mqtt-packets",
    covers: [
      "src/protocols/mqtt/packets/",
      "src/protocols/message-properties",
      "src/base/topic-names/topic-name",
    ],
  },
  {
    name: "peer-frames",
    module: "peer-frames",
    covers: [
      "cluster/transport/frame-codec",
      "cluster/transport/message-codec",
      "cluster/change-data",
      "cluster/log/snapshot-meta",
    ],
  },
  {
    name: "peer-handshake",
    module: "peer-handshake",
    covers: ["cluster/transport/handshake"],
  },
  {
    name: "peer-snapshot",
    module: "peer-snapshot",
    covers: [
      "cluster/snapshot-",
      "cluster/calls",
      "cluster/log/snapshot-meta",
      "cluster/log/snapshot-manifest",
      "test/support/memory-snapshot-store",
    ],
  },
  {
    name: "peer-calls",
    module: "peer-calls",
    covers: ["cluster/calls", "cluster/member", "cluster/transport/frame-codec"],
  },
  {
    name: "peer-answers",
    module: "peer-answers",
    covers: ["cluster/calls", "cluster/reads", "cluster/wall-clocks", "cluster/member-"],
  },
  {
    name: "commands",
    module: "commands",
    covers: ["src/base/codec/", "src/commands/", "src/state-machine/", "src/base/access/"],
  },
  {
    name: "state-file",
    module: "state-file",
    covers: [
      "src/replica/applying/state-file",
      "src/state-machine/",
      "src/base/access/",
      "src/base/codec/byte-reader",
    ],
  },
  { name: "raft-log", module: "raft-log", covers: ["cluster/log/"] },
  { name: "node-file", module: "node-file", covers: ["src/replica/directory/node-identity"] },
  {
    name: "snapshot-files",
    module: "snapshot-files",
    covers: ["cluster/log/file-snapshot-store", "cluster/log/snapshot-", "common/disk"],
  },
  { name: "message-segments", module: "message-segments", covers: ["src/store/"] },
  {
    name: "store-sidecars",
    module: "store-sidecars",
    covers: [
      "src/store/messages/segments/sealed-index",
      "src/store/messages/format/sidecar",
      "src/store/messages/format/segment-index",
      "src/store/messages/format/trims",
    ],
  },
  { name: "state-store", module: "state-store", covers: ["src/store/state/"] },
  {
    name: "http-head",
    module: "http-head",
    covers: [
      "src/protocols/http/",
      "src/protocols/message-properties",
      "src/replica/reading/event-id",
      "src/base/topic-names/topic-name",
    ],
  },
  {
    name: "mqtt-connection",
    module: "mqtt-connection",
    covers: ["src/protocols/mqtt/", "src/base/topic-names/", "src/topics/"],
  },
  {
    name: "websocket",
    module: "websocket",
    covers: [
      "src/protocols/http/server/websocket-stream",
      "node_modules/ws/lib/receiver",
      "node_modules/ws/lib/validation",
    ],
  },
  { name: "http-server", module: "http-server", covers: ["src/protocols/http/"] },
];
