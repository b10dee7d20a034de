/** A planted bug: the decoder trusts a four-byte length, and allocates that much. */
import type { Target } from "../target.ts";

const FREE_BYTES = 1024;

export const target: Target = {
  name: "greedy",
  inputBytesMax: 16,
  seeds: () => [Buffer.from([1, 0, 0, 0, 65])],
  allocationMax: () => FREE_BYTES,
  run: (input) => {
    if (input.length < 4) return;
    // The size is capped so that the test cannot exhaust the machine's memory.
    const body = Buffer.alloc(input.readUInt32LE(0) % 100_000);
    input.copy(body, 0, 4);
  },
};
