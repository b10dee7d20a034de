/** Rule 4: a limit on publishes neither refuses nor delays a CONNECT or a subscription. */
import type { History } from "../history.ts";
import { isInOutage, PROMPT_MS, seconds, type Violation } from "./check.ts";
import type { Queue } from "./queues.ts";

/** The codes with which a CONNECT fails because the device has left or connected again, or the node is stopping. */
const UNRELATED = /^(connection_lost|session_displaced|taken_over|shutting_down)$/;

export function* checkAdmission(history: History, queues: readonly Queue[]): Iterable<Violation> {
  for (const { connection, fullAtMs } of queues) {
    const { name, requests, opened, ending, closed } = connection;
    if (opened === undefined && closed !== undefined && !UNRELATED.test(closed.code)) {
      if (closed.code === "rate_limited" || !isInOutage(history, connection.begun.ms, closed.ms))
        yield { rule: "4: a CONNECT is refused", detail: `${name} with ${closed.code}` };
    }
    for (const { kind, sent, answered } of requests) {
      if (kind !== "CONNECT" && kind !== "SUBSCRIBE") continue;
      const untilMs = Math.min(fullAtMs, (answered ?? ending ?? closed ?? sent).ms);
      const detail = `${name} at ${seconds(sent.ms)}`;
      if (history.workingMs(sent.ms, untilMs) > PROMPT_MS) yield { rule: `4: a ${kind} is delayed`, detail };
      if (
        kind === "SUBSCRIBE" &&
        answered !== undefined &&
        answered.reason >= 0x80 &&
        !isInOutage(history, sent.ms, answered.ms)
      )
        yield { rule: "4: a SUBSCRIBE is refused", detail };
    }
  }
}
