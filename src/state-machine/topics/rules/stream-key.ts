/** Declares the reserved topic that holds the key with which apps sign event ids. It has no state of its own. */
import { STREAM_KEY_TOPIC } from "../../../base/topic-names/topic-name.ts";
import type { Feature } from "../../feature.ts";
import { SAFE_ACCESS_SINCE } from "../../replay-rules.ts";

export const STREAM_KEY = {
  commands: {},
  stored: [],
  loader: null,
  memoryBytes: () => 0,
  hooks: {
    allowsTopic: ({ clusterVersion }, name) =>
      name === STREAM_KEY_TOPIC && clusterVersion >= SAFE_ACCESS_SINCE,
  },
} satisfies Feature<never>;
