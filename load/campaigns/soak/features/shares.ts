/** A shared subscription at QoS 2, whose clients have persistent sessions and move between nodes. Each message must reach exactly one client. */
import { until } from "../../harness/campaign.ts";
import { Audit } from "../../harness/deliveries.ts";
import { History } from "../../harness/history.ts";
import { checkSessions } from "../../harness/inspect.ts";
import { KeptSession } from "../../harness/kept-session.ts";
import { counterIn, type Feature, type Stage } from "../stage.ts";

const TOPIC = "shares/work";
const LEVELS = [4, 5, 5] as const;
const STAY_MS = 10_000;

export async function begin(stage: Stage): Promise<Feature> {
  const { report, login } = stage;
  const history = new History();
  // A shared subscription guarantees no order across its members.
  const audit = new Audit(history, "the share", 2, (kind, detail) => {
    if (kind !== "reordered") report(kind, detail);
  });
  const work: Record<string, number> = {};
  for (const [slot, level] of LEVELS.entries()) {
    const name = `member-${slot}`;
    const count = counterIn(work, `messages of ${name}`);
    const onMessage = (key: string): void => {
      count();
      audit.deliver(key);
    };
    const session = new KeptSession({ name, level, login, report, events: { onMessage } });
    await session.settle(stage.nodeAt(slot), true);
    await until(`${name} has joined`, () => stage.subscribe(session.client, `$share/crew/${TOPIC}`, 2));
    session.roam(stage.anyNode);
    stage.repeat(STAY_MS, (stay) => session.hop(stay % 3 === 0));
  }
  stage.repeat(150, async (number) => {
    const attempt = history.invoke("http", number, TOPIC, { qos: 2 });
    await stage.publish(TOPIC, attempt.key, "?qos=2");
    history.ok(attempt);
  });
  return { work: () => work, check: () => checkSessions(history, [audit], report) };
}
