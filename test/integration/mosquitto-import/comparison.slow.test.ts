/** Tests that a bridge imported from mosquitto behaves like the original. `npm run campaign bridge-comparison` has more cases. */
import { expect, it } from "vitest";
import { compare } from "../../../load/campaigns/bridge-comparison/comparison.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { PROGRAM } from "../cli/support.ts";
import { mosquittoOr } from "./support.ts";

it.for([
  ["prefixes", "5.0"],
  ["clean", "3.1.1"],
  ["notification-topic", "3.1.1"],
] as const)(
  "a bridge imported from mosquitto has the same effect on both brokers as the original: %s over MQTT %s",
  async ([set, protocol], { skip }) => {
    mosquittoOr(skip);
    const plan = { set, protocol, seed: 1, rounds: 1, faults: ["cut"], program: PROGRAM } as const;
    const { violations, rounds } = await compare(plan, emptyFolder(), () => undefined);
    expect([violations, rounds]).toEqual([[], 5]);
  },
);
