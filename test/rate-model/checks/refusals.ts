/** Rule 2: a publish is refused only at the head of its queue, and only if other connections make it wait too long. */
import type { History } from "../history.ts";
import { FREE_OVERDRAFT_MS } from "../program.ts";
import { seconds, type Violation } from "./check.ts";
import { byAccount, endingCostMs, headAt, largestCostMs, type Queue } from "./queues.ts";

const WAIT_MS_MAX = 5_000;

export function* checkRefusals(_: History, queues: readonly Queue[]): Iterable<Violation> {
  for (const account of byAccount(queues)) {
    const earlyMs = account.reduce((sum, queue) => sum + endingCostMs(queue), 0);
    const slowdown = earlyMs > FREE_OVERDRAFT_MS ? 2 : 1;
    for (const queue of account) {
      const refused = queue.entries.filter(({ fate }) => fate === "refused");
      if (refused.length === 0) continue;
      const others = account.filter((other) => other !== queue);
      const largestMs = largestCostMs(others);
      for (const { publish, first, left } of refused) {
        const subject = `${queue.connection.name} #${publish.message.number} at ${seconds(left.ms)}`;
        if (first.step > left.step) {
          yield { rule: "2: a publish is refused behind its own queue", detail: subject };
          continue;
        }
        // Each other connection can be ahead with one waiting publish, and one more may just have passed.
        const aheadMs = others.reduce(
          (sum, other) => sum + (headAt(other, left.step)?.publish.costMs ?? 0),
          largestMs,
        );
        if (slowdown * aheadMs < WAIT_MS_MAX - 1)
          yield {
            rule: "2: a publish is refused without a long wait",
            detail: `${subject}, behind ${seconds(aheadMs)}`,
          };
      }
    }
  }
}
