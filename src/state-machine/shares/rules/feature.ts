import type { Feature } from "../../feature.js";
import { SharedLoader } from "./load.js";

export const SHARES = {
  commands: {},
  stored: ["shares"],
  loader: (state) => new SharedLoader(state),
  memoryBytes: ({ shares }) => shares.memoryBytes,
  outsideBytes: () => 0,
  nextDueMs: () => 0,
  expire: null,
  runDue: null,
  settle: ({ shares, head }, effects) => shares.settle(head, effects),
} satisfies Feature<never>;
