/** Tests that each message is scanned only once, however many requests are waiting for a reply. */
import { expect, it } from "vitest";
import { fieldValueAt } from "../../../src/base/fields/scanner.ts";
import { parseFieldPath } from "../../../src/base/fields/syntax.ts";
import { TopicReplies } from "../../../src/services/requests/topic-reply.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { DeliveryBatch, type SubscriberSink, type Subscription } from "../../../src/topics/subscriber.ts";
import { countedPayload } from "../../support/counted-payload.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver } from "../state-machine/driver.ts";

const SEVEN = fieldValueAt(Buffer.from("[7]"), ["0"])!;
const NUMBERS = Array.from({ length: 300 }, (_, n) => n);

function withReply(reply: unknown) {
  const { payload, reads } = countedPayload(JSON.stringify(reply));
  const messages = appended(new Driver().apply(publishOf("app/rpc", "", {}, { payload })));
  const batch = new DeliveryBatch(new FilterSet([{ filter: "app/rpc", qos: 0 }]), messages, 0, 1);
  const sinks = new Set<SubscriberSink>();
  const replies = new TopicReplies({
    subscribe({ sink }) {
      sinks.add(sink);
      return { close: (): void => void sinks.delete(sink) } as Subscription;
    },
  });
  const answered: string[] = [];
  return {
    passes: () => reads() / payload.length,
    wait(match: string, filter = "app/rpc"): void {
      const field = { path: parseFieldPath(match, Error), value: SEVEN };
      const cancel = replies.listen(
        { filter, after: 0, expiresAtMs: () => 0, correlation: "", field },
        () => {
          answered.push(match);
          cancel();
        },
      );
    },
    deliver(): string[] {
      for (const sink of sinks) sink.deliver(batch);
      return answered.splice(0);
    },
  };
}

it.each([
  ["keys", (n: number) => `field${n}`, Object.fromEntries(NUMBERS.map((n) => [`field${n}`, n % 100]))],
  ["selected elements", (n: number) => `[id=${n}].v`, NUMBERS.map((id) => ({ id, v: id % 100 }))],
])(
  "300 requests that recognize their replies by different %s share one scan of each message",
  (_, matchOf, reply) => {
    const { wait, deliver, passes } = withReply(reply);
    for (const n of NUMBERS) wait(matchOf(n), ["app/rpc", "app/+", "+/rpc", "app/#", "#", "+/+"][n % 6]);
    expect(deliver()).toEqual([7, 107, 207].map(matchOf));
    // Even a single scan reads each byte several times, so the bound is above 1.
    expect(passes()).toBeLessThan(10);
  },
);

it("a waiting request finds its reply field in a batch that was scanned before the request arrived", () => {
  const { wait, deliver } = withReply({ a: 7, b: 7, c: 7 });
  wait("missing");
  for (const [match = "", filter] of [["a"], ["b"], ["c", "app/+"], ["a"]]) {
    wait(match, filter);
    expect(deliver()).toEqual([match]);
  }
});

it("the scan of a reply stops once it has found all the wanted fields", () => {
  const { wait, deliver, passes } = withReply({ id: 7, rest: NUMBERS });
  wait("id");
  expect(deliver()).toEqual(["id"]);
  expect(passes()).toBeLessThan(0.1);
});
