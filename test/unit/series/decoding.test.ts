/** Tests that the fast decoders for fields and timestamps give the same results as the general decoders. */
import fc from "fast-check";
import { expect, it } from "vitest";
import { parseDeviceTime } from "../../../common/device-time.js";
import { FieldValue } from "../../../src/base/fields/field-value.js";
import { stringOf } from "../../../src/base/fields/tokens.js";
import {
  buildMessageProperties,
  EMPTY_PROPERTIES,
  TIME_PROPERTY,
  timePropertyIn,
} from "../../../src/state-machine/message-properties.js";

const text = fc.oneof(
  fc.string({ unit: fc.constantFrom(...'""\\ \nn1é\x7f'), maxLength: 5 }),
  fc.nat(300).map((length) => "7".repeat(length)),
);

it("the fast field decoder matches the general one, also for malformed or truncated values", () => {
  const property = fc.property(text, fc.nat(1), (written, beyond) => {
    const bytes = Buffer.from(written);
    const expected = written.startsWith('"') ? stringOf(written.trim()) : written.trim();
    expect(new FieldValue(bytes, 0, bytes.length + beyond).text).toBe(expected);
  });
  fc.assert(property, { numRuns: 2_000 });
});

it("the parser of device timestamps handles every precision, decimal separator and offset format", () => {
  const offsets = { "": 0, Z: 0, " utc": 0, "+02": 120, "-0330": -210, " +05:45": 345 };
  const precisions = fc.constantFrom([16, 60_000], [19, 1_000], [21, 100], [23, 1], [26, 1]);
  const times = fc.integer({ min: 2e11, max: 5e12 });
  const property = fc.property(
    times,
    precisions,
    fc.constantFrom(".", ","),
    (timeMs, [length, unitMs], mark) => {
      const written = new Date(timeMs).toISOString().replace("Z", "999").replace(".", mark).slice(0, length);
      for (const [offset, minutes] of Object.entries(offsets))
        expect(parseDeviceTime(written + offset)).toBe(timeMs - (timeMs % unitMs) - 60_000 * minutes);
    },
  );
  fc.assert(property, { numRuns: 300 });
});

it("timePropertyIn finds the first jangada-time among any user properties", () => {
  const pairs = fc.array(fc.tuple(fc.constantFrom(TIME_PROPERTY, "jangada-timer", "jangada-tame"), text));
  const property = fc.property(pairs, fc.constantFrom(0, 1), (userProperties, payloadFormat) => {
    const bytes = buildMessageProperties({ ...EMPTY_PROPERTIES, payloadFormat, userProperties });
    expect(timePropertyIn(bytes)).toBe(userProperties.find(([name]) => name === TIME_PROPERTY)?.[1] ?? null);
  });
  fc.assert(property, { numRuns: 500 });
});
