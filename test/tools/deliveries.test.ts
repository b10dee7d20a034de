/** Tests the campaigns' checks of delivered messages. They must pass a correct sequence, and find every kind of planted fault. */

import { expect, it } from "vitest";
import type { ViolationKind } from "../../load/campaigns/harness/campaign.ts";
import { Audit, Numbering } from "../../load/campaigns/harness/deliveries.ts";
import { History } from "../../load/campaigns/harness/history.ts";

it.each<[string, 1 | 2, string, ViolationKind[], number]>([
  ["interleaved publishers", 2, "q:0 p:0 q:1 p:1", [], 0],
  ["a repeat that was published at QoS 1", 2, "p:0 p:1 q:0 q:1 q:0 q:1", [], 2],
  ["a repeat for a QoS 1 subscriber", 1, "p:0 p:1 p:0 p:1 q:0 q:1", [], 2],
  ["a delivery before the acknowledgement", 2, "p:0 p:1 q:0 q:1 unanswered:0", [], 0],
  ["a lost message", 1, "p:0 q:0 q:1", ["missing"], 0],
  ["a repeat at QoS 2", 2, "p:0 p:0 p:1 q:0 q:1", ["doubled"], 0],
  ["two messages swapped", 1, "p:1 p:0 q:0 q:1", ["reordered"], 0],
  ["a message that was never published", 1, "p:0 p:1 q:0 q:1 p:7", ["phantom"], 0],
  ["a refused message", 1, "p:0 p:1 q:0 q:1 refused:0", ["refused_but_stored"], 0],
])("the audit of a session with %s reports the expected violations", (_, qos, keys, kinds, again) => {
  const history = new History();
  for (const sequence of [0, 1]) {
    history.ok(history.invoke("p", sequence, "t", { qos: 2 }));
    history.ok(history.invoke("q", sequence, "t"));
  }
  history.invoke("unanswered", 0, "t");
  history.refused(history.invoke("refused", 0, "t"));
  const found: ViolationKind[] = [];
  const audit = new Audit(history, "s", qos, (kind) => found.push(kind));
  for (const key of keys.split(" ")) audit.deliver(key);
  audit.reportMissing();
  expect([found, audit.again, history.unanswered]).toEqual([kinds, again, ["unanswered:0"]]);
});

it("the audit lists an acknowledged message as missing until it is delivered", () => {
  const history = new History();
  const audit = new Audit(history, "s", 1, () => undefined);
  for (const sequence of [0, 1, 2]) {
    history.ok(history.invoke("p", sequence, "t"));
    expect(audit.missing()).toEqual([`p:${sequence}`]);
    audit.deliver(`p:${sequence}`);
    expect([audit.missing(), audit.delivered]).toEqual([[], sequence + 1]);
  }
});

it.each<[string, ViolationKind[], number]>([
  ["0 1 2", [], 0],
  ["0 gap 2 3", [], 1],
  ["gap 3", [], 3],
  ["0 2 3", ["missing"], 1],
  ["gap 1 3", ["missing"], 2],
  ["0 1 1 2", ["doubled"], 0],
  ["1 0 2", ["missing", "reordered"], 1],
  ["0 text 1", ["phantom"], 0],
])("the delivery check, given the sequence numbers %s, reports the violations %j", (steps, kinds, missed) => {
  const found: ViolationKind[] = [];
  const numbering = new Numbering("n", (kind) => found.push(kind));
  for (const step of steps.split(" ")) {
    if (step === "gap") numbering.takeGap();
    else numbering.take(Number(step));
  }
  expect([found, numbering.missed]).toEqual([kinds, missed]);
});
