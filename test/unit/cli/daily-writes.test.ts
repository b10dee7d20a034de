/** Tests how `jangada doctor` estimates a node's disk writes per day. */
import { expect, it } from "vitest";
import { parseMetrics } from "../../../clients/metrics-sample.ts";
import { dailyWriteFindings } from "../../../src/cli/doctor/daily-writes.ts";

const HOUSE = { durability: "fsync", isAlone: true, seconds: 1_000, rate: 50, appendRate: 50 };

it.each<[Partial<typeof HOUSE>, RegExp]>([
  [{}, /^about 19 GB .* --durability acked$/],
  [{ isAlone: false }, /^about 19 GB .* start$/],
  [{ durability: "acked", appendRate: 0 }, /^about 1.4 GB .* start$/],
  [{ durability: "os" }, /^about 1.3 GB .* start$/],
  [{ rate: 1 / 3, appendRate: 1 / 3 }, /^about 0.46 GB .* start$/],
  [{ seconds: 5 }, /^$/],
])("for a home workload with %j, doctor reports the expected disk writes per day", (given, expected) => {
  const { seconds, rate, appendRate, ...node } = { ...HOUSE, ...given };
  const text = `process_start_time_seconds 100
jangada_log_appends_total ${appendRate * seconds}
jangada_messages_received_total ${rate * seconds}
jangada_message_received_bytes_total ${64 * rate * seconds}`;
  const [finding] = dailyWriteFindings(node, parseMetrics(text, 0), 1_000 * (100 + seconds));
  expect(finding?.text ?? "").toMatch(expected);
});
