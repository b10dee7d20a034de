/** A small sample of `npm run campaign bridge-comparison`. */
import { expect, it } from "vitest";
import { compare } from "../../../load/campaigns/bridge-comparison/comparison.js";
import { emptyFolder } from "../cli/pseudo-terminal.js";
import { PROGRAM } from "../cli/support.js";
import { mosquittoOr } from "./support.js";

it.for([
  ["prefixes", "5.0"],
  ["clean", "3.1.1"],
  ["notification-topic", "3.1.1"],
] as const)(
  "an imported bridge leaves both brokers in the same state as mosquitto's own: %s over MQTT %s",
  async ([set, protocol], { skip }) => {
    mosquittoOr(skip);
    const plan = { set, protocol, seed: 1, rounds: 1, faults: ["cut"], program: PROGRAM } as const;
    const { violations, rounds } = await compare(plan, emptyFolder(), () => undefined);
    expect([violations, rounds]).toEqual([[], 5]);
  },
);
