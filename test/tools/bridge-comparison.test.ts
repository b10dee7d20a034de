/** Tests the checker that compares our bridge with mosquitto's. It must find every difference, and allow only the listed ones. */
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { BETTER, Judge, type Seen } from "../../load/campaigns/bridge-comparison/judge.ts";
import { LINE_SETS, type SetName } from "../../load/campaigns/bridge-comparison/lines.ts";
import { FAULTS, type Publish, scriptOf } from "../../load/campaigns/bridge-comparison/script.ts";

const topic = "out/a";
const PUBLISHES: readonly Publish[] = [
  { serial: 1, end: "near", topic, qos: 1, kind: "retained" },
  { serial: 2, end: "near", topic, qos: 1, kind: "plain" },
  { serial: 3, end: "near", topic, qos: 0, kind: "plain" },
  { serial: 4, end: "near", topic, qos: 1, kind: "retained" },
];

/** Parses a result such as "124/4", which means that the remote broker received messages 1, 2 and 4, and retains message 4. */
function seen(text: string): { near: Seen; far: Seen } {
  const [serials = "", value] = text.split("/");
  const heard = [...serials].map((payload) => ({ topic, payload, retain: "14".includes(payload), qos: 1 }));
  return { near: { heard: [], retained: {} }, far: { heard, retained: value ? { [topic]: value } : {} } };
}

it.each<[string, SetName, "cut" | null, string, string, (string | null)[]]>([
  ["identical results", "kept", "cut", "124/4", "124/4", []],
  ["a lost message", "kept", "cut", "124/4", "14/4", [null]],
  ["a lost retained message", "kept", "cut", "124/4", "24/4", [null]],
  ["a duplicated message", "kept", "cut", "124/4", "1224/4", [null]],
  ["a wrong order", "kept", "cut", "124/4", "214/4", [null]],
  ["an old retained value", "kept", "cut", "124/4", "124/1", [null]],
  ["a missing retained value", "kept", "cut", "124/4", "124", [null]],
  ["a stale command", "clean", "cut", "4/4", "24/4", [null]],
  ["a stale command at QoS 0", "qos-0", "cut", "4/4", "34/4", [null]],
  ["any difference while the link is up", "kept", null, "124/4", "1234/4", [null]],
  ["a duplicate from mosquitto", "kept", "cut", "1244/4", "124/4", ["repeats"]],
  ["mosquitto's loss at QoS 0", "kept", "cut", "124/4", "1234/4", ["qos-0"]],
  ["an outdated retained value from mosquitto", "kept", "cut", "124/1", "124/4", ["outdated"]],
])(
  "comparing with mosquitto's bridge gives the expected verdict for %s",
  (_, set, fault, theirs, ours, verdicts) => {
    const step = { fault, before: [], publishes: PUBLISHES };
    const found = new Judge(LINE_SETS[set], "3.1.1").compare(step, {
      mosquitto: seen(theirs),
      jangada: seen(ours),
    });
    expect(found.map(({ better }) => better)).toEqual(verdicts);
  },
);

it("the same seed generates the same test script, and one round of it injects every kind of fault", () => {
  const script = scriptOf(7, 1, FAULTS);
  expect(scriptOf(7, 1, FAULTS)).toEqual(script);
  expect(scriptOf(8, 1, FAULTS)).not.toEqual(script);
  expect(script.flatMap(({ fault }) => fault ?? []).sort()).toEqual([...FAULTS].sort());
});

it("every difference from mosquitto's bridge that the comparison allows is documented in docs/reference/mosquitto-import.md", () => {
  const page = readFileSync("docs/reference/mosquitto-import.md", "utf8");
  for (const name of Object.keys(BETTER)) expect(page).toContain(`| \`${name}\` |`);
});
