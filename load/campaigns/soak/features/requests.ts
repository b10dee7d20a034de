/**
 * Tests request-reply. Callers send requests at every node. The responder moves between nodes, and has no permission
 * for the `$reply/` topics. Each caller must get the reply to its own request. A request that is retried with its
 * idempotency key must be published only once.
 */

import { deepStrictEqual } from "node:assert";
import { connect } from "mqtt";
import type { IPublishPacket } from "mqtt-packet";
import type { Answer } from "../../../lib/http-client.ts";
import { repeatable } from "../../../lib/retained-api.ts";
import { delay } from "../../../lib/support.ts";
import { PATIENCE_MS, until } from "../../harness/campaign.ts";
import { SLOTS } from "../site.ts";
import { counterIn, type Feature, RETRY_MS, type Request, type Stage } from "../stage.ts";

const TOPIC = "requests/asked";
/** The topic of a responder that replies on its own fixed topic, instead of on the request's response topic. */
const OLD_TOPIC = "requests/old/asked";
const OLD_REPLIES = "requests/old/replies";
const STAY_MS = 5_000;

export async function begin(stage: Stage): Promise<Feature> {
  const device = await stage.addUser("responder");
  await stage.grant(device.name, ["read"], "requests/#");
  await stage.grant(device.name, ["write"], OLD_REPLIES);
  const seen = new Set<string>();
  for (const topic of [TOPIC, OLD_TOPIC])
    await stage.follow(topic, (payload) => {
      if (seen.has(payload)) stage.report("doubled", `the request ${payload} was published twice`);
      seen.add(payload);
    });
  stage.repeat(0, async () => {
    const { host, port } = stage.anyNode().mqtt;
    const client = connect({
      host,
      port,
      protocolVersion: 5,
      username: device.name,
      password: device.password,
      reconnectPeriod: 0,
    });
    client.on("error", () => undefined);
    client.on("connect", () => client.subscribe([TOPIC, OLD_TOPIC], { qos: 1 }));
    client.on("message", (_topic, payload, { properties }) =>
      client.publish(properties?.responseTopic ?? "", payload, { qos: 1 }),
    );
    await stage.rest(STAY_MS);
    client.end(true);
  });
  const work: Record<string, number> = {};
  let unanswered = 0;
  for (const slot of SLOTS) {
    const answered = counterIn(work, `answered at slot ${slot}`);
    stage.repeat(300, async (number) => {
      const id = `${slot}-${number}`;
      const body = JSON.stringify({ id });
      const query = number % 2 === 0 ? TOPIC : `${OLD_TOPIC}&reply=${OLD_REPLIES}&match=id`;
      const request: Request = [
        "POST",
        `/topic/requests?timeout=2&topic=${query}`,
        body,
        { "idempotency-key": id },
      ];
      const own = [stage.nodeAt(slot)];
      const answer = await stage.insist(request, () => stage.http(own.pop()));
      if (answer.status === 424) unanswered += 1;
      else if (answer.status === 200 && answer.body === body) answered();
      else stage.report("wrong_answer", `the request ${id} got ${answer.status} ${answer.body}`);
    });
  }
  return { work: () => ({ ...work }), figures: () => ({ unanswered }), close: () => outlastLeader(stage) };
}

/**
 * A responder with a persistent session is offline while the leader is killed. When it returns, it gets no expired request, and each
 * caller that still waits gets its own reply.
 */
async function outlastLeader(stage: Stage): Promise<void> {
  const topic = "requests/kept";
  const session = { clientId: "kept-responder", kept: true, clean: false };
  await until("the responder has subscribed", async () => {
    const client = await stage.connect(stage.anyNode(), session);
    return stage.subscribe(client, topic, 1).finally(() => client?.disconnect());
  });
  const callAtAll = (kind: string, timeout: string): Promise<Answer[]> =>
    Promise.all(
      SLOTS.map((slot) => {
        const request = repeatable([
          "POST",
          `/topic/requests?topic=${topic}&timeout=${timeout}`,
          `${kind} ${slot}`,
        ]);
        return stage.insist(request, () => stage.http(stage.nodeAt(slot)), PATIENCE_MS);
      }),
    );
  const patient = callAtAll("patient", "60s");
  const [hasty] = await Promise.all([
    callAtAll("hasty", "500ms"),
    delay(RETRY_MS).then(() => stage.killLeader()),
  ]);
  for (const { status, body } of hasty)
    if (status !== 424) stage.report("wrong_answer", `a request without a responder got ${status} ${body}`);
  const onMessage = (payload: string, { properties }: IPublishPacket): void => {
    if (payload.startsWith("hasty")) stage.report("late", `the request "${payload}" came after its time`);
    void responder.then((client) => client?.publish(properties?.responseTopic ?? "", payload, 1));
  };
  const responder = stage.connect(await stage.site.cluster.leader(), session, { onMessage });
  deepStrictEqual(
    await patient,
    SLOTS.map((slot) => ({ status: 200, body: `patient ${slot}` })),
  );
  (await responder)?.disconnect();
}
