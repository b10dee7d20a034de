/** A guest repeatedly gains and loses permission for a topic. After each revocation, its stream must end, and its reads and writes must fail. */

import { topicPath } from "../../../lib/http-client.ts";
import type { Address } from "../../../lib/server.ts";
import { openSse } from "../../../lib/sse-stream.ts";
import { until } from "../../harness/campaign.ts";
import type { Feature, Stage } from "../stage.ts";

/** The number of topics. With this many, every node has applied a topic's last revocation before the topic is used again. */
const TOPICS = 100;
const FORBIDDEN = "forbidden";

export async function begin(stage: Stage): Promise<Feature> {
  const login = await stage.addUser("guest");
  const asGuest = (): Address => ({ ...stage.anyNode().http, login });
  await stage.follow("users/#", (payload, topic) => {
    if (payload === FORBIDDEN) stage.report("forbidden", `the guest wrote to ${topic} after the revocation`);
  });
  const work = { revocations: 0, "messages read by right": 0 };
  stage.repeat(500, async (round) => {
    const topic = `users/${round % TOPICS}`;
    const stream = { hasRead: false, isClosed: false };
    const onEvent = ({ data }: { readonly data: string }): void => {
      stream.hasRead ||= data === `before-${round}`;
      if (data === `after-${round}`)
        stage.report("forbidden", `the guest read ${topic} after the revocation`);
    };
    const onClose = (): void => {
      stream.isClosed = true;
    };
    await stage.manage("POST", "/access/grants", {
      to: login.name,
      rights: ["read", "write"],
      filter: topic,
    });
    await until(`the guest may read ${topic}`, () =>
      openSse(asGuest(), `${topicPath(topic)}/stream`, null, { onEvent, onClose }).then(
        () => true,
        () => false,
      ),
    );
    await stage.publish(topic, `before-${round}`);
    await until(`the guest has read ${topic}`, () => stream.hasRead || stream.isClosed);
    work["messages read by right"] += Number(stream.hasRead);
    // Pause here, so that a fault can begin that makes the guest's node miss the revocation.
    await stage.rest(500);
    await stage.remove(`/access/grants?to=${login.name}&rights=read,write&filter=${topic}`);
    await stage.publish(topic, `after-${round}`);
    const { status, body } = await stage.insist(["POST", `${topicPath(topic)}/messages`, FORBIDDEN], asGuest);
    if (status !== 403) stage.report("forbidden", `the guest's publish to ${topic} got ${status} ${body}`);
    await until(`the guest's stream of ${topic} ends`, () => stream.isClosed);
    work.revocations += 1;
  });
  return { work: () => work };
}
