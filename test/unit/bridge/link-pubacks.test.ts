import fc from "fast-check";
import { generate, type Packet } from "mqtt-packet";
import { expect, it } from "vitest";
import { PubackSieve } from "../../../src/edges/bridge/link-pubacks.js";

const text = fc.integer({ min: 0, max: 300 }).map((length) => "@".repeat(length));
const messageId = fc.integer({ min: 1, max: 65_535 });
const packet = fc.oneof(
  fc.record({ cmd: fc.constant("puback"), messageId, reasonCode: fc.constantFrom(0, 0x10, 0x97) }),
  fc.record({
    cmd: fc.constant("puback"),
    messageId,
    reasonCode: fc.constant(0x87),
    properties: fc.record({ reasonString: text }),
  }),
  fc.record({ cmd: fc.constant("publish"), topic: fc.constant("a"), payload: text }),
  fc.record({ cmd: fc.constant("pingresp") }),
);

it("reports each PUBACK and passes all other bytes on, wherever the chunks end", () => {
  const sizes = fc.array(fc.oneof(fc.integer({ min: 1, max: 6 }), fc.integer({ min: 1, max: 900 })), {
    minLength: 1,
  });
  fc.assert(
    fc.property(
      fc.array(packet, { maxLength: 20 }),
      sizes,
      fc.constantFrom(4, 5),
      (packets, cuts, protocolVersion) => {
        const bytesOf = (list: object[]) =>
          Buffer.concat(list.map((it) => generate(it as Packet, { protocolVersion })));
        const answers: number[][] = [];
        const sieve = new PubackSieve((id, code) => answers.push([id, code]));
        const passed: Buffer[] = [];
        for (let rest = bytesOf(packets), turn = 0; rest.length > 0; turn += 1) {
          const size = cuts[turn % cuts.length]!;
          passed.push(...sieve.sift(rest.subarray(0, size)));
          rest = rest.subarray(size);
        }
        expect(Buffer.concat(passed)).toEqual(bytesOf(packets.filter(({ cmd }) => cmd !== "puback")));
        expect(answers).toEqual(
          packets.flatMap((it) =>
            it.cmd === "puback" ? [[it.messageId, protocolVersion === 5 ? it.reasonCode : 0]] : [],
          ),
        );
      },
    ),
    { seed: 45 },
  );
});
