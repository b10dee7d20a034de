/**
 * Crosses every way in with every reason for which a permitted publish cannot be stored, as the table in
 * docs/protocols/refused.md does. schemas/ways.test.ts has the remaining reason, an invalid payload.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api } from "../consumers/api.ts";
import { subscribed } from "../edges/stage.ts";
import { publishTo, putRule } from "../retention/support.ts";
import { lettersOf, VALID } from "../schemas/support.ts";
import { ACCEPTED, WAYS } from "./ways.ts";

interface Reason {
  readonly settings?: Partial<ServeConfig>;
  readonly prepare?: (api: Api) => Promise<unknown>;
  readonly badPrefix?: string;
  readonly payload?: string;
  /** What a publisher is told, if it can be. */
  readonly told: RegExp;
  /** The reason of the dead letter, or `null` if the message is stored. */
  readonly letter: RegExp | null;
  /** The ways to which the reason does not apply. */
  readonly except: RegExp;
}

const LARGE = JSON.stringify({ lat: 1, text: "x".repeat(3_000) });

async function fillBacklog(api: Api): Promise<void> {
  await api.add("forgotten", { filters: ["+"] });
  for (let round = 1; (await publishTo(api.url, "filler", noise(64_000))) === "stored"; round += 1)
    // Retention runs as soon as a rule has changed.
    if (round % 10 === 0) await putRule(api.url, "unrelated/#", { last: round });
}

const REASONS: Readonly<Record<string, Reason>> = {
  "an invalid topic": {
    badPrefix: "$",
    told: /^(400 invalid_(topic|request)|0x90) /,
    letter: /topic name is not valid|the broker's own/,
    // The other broker cannot have such a topic. unit/bridge/inbound.test.ts covers bridges.
    except: /bridge/,
  },
  "too large a payload": {
    settings: { payloadBytesMax: 2_000 },
    payload: LARGE,
    told: /^(413 \w+_too_large|0x(83|95|97)) /,
    letter: /payload is larger|payload has \d+ bytes/,
    // CONNACK refuses such a will.
    except: /will/,
  },
  "a missing topic": {
    settings: { autoCreate: false },
    told: /^(404 topic_not_found|0x90) /,
    letter: /no such topic|does not exist|no topic/,
    // A will always creates its topic. A client that does not wait is not told what only the commit shows.
    except: /will|without an acknowledgement/,
  },
  "a missing topic during an upgrade": {
    settings: { autoCreate: false, clusterVersionMax: 12 },
    told: /^(404 topic_not_found|0x90) /,
    letter: /no such topic|does not exist|no topic/,
    except: /^(?!MQTT 3.1.1 at QoS|.*bridge)/,
  },
  "too many topics": {
    settings: { topicsMax: 1 },
    prepare: (api) => api.do("POST /topics", { name: "only" }),
    told: /^(\d+ too_many_topics|0x97) /,
    letter: /topics/,
    // CONNACK refuses a will whose topic does not fit.
    except: /will/,
  },
  "a full backlog": {
    settings: { messageSegmentBytes: 200_000, retentionBytes: 500_000, sessionBacklogBytes: 500_000 },
    prepare: fillBacklog,
    told: /^(507 retention_full|0x97) .*backlog of consumer forgotten is full/,
    letter: null,
    except: /^$/,
  },
};

let remote: TestNode;
let topics = 0;

beforeAll(async () => {
  remote = await startTestNode();
});
afterAll(() => remote.close());

describe.each(Object.entries(REASONS))("with %s,", (_, reason) => {
  const { badPrefix = "", payload = VALID } = reason;
  let node: TestNode;
  let api: Api;

  beforeAll(async () => {
    node = await startTestNode(reason.settings);
    api = new Api(node.url);
    await reason.prepare?.(api);
  });
  afterAll(() => node.close());

  const ways = Object.entries(WAYS).filter(([name]) => !reason.except.test(name));
  const publish = async (way: (typeof WAYS)[string]) => {
    topics += 1;
    const topic = `t${topics}`;
    const heard = await subscribed(await connectMqttJs(node.mqttPort), topic);
    const send = await way.open({ node, remote, topic, badPrefix });
    return { topic, heard, told: await send(payload) };
  };
  const lettersWith = async (topic: string) => {
    // The letter of a publish to an invalid name has that whole name.
    const names = [badPrefix + topic, `$delayed/50ms/$${topic}`, `$delayed/0/$${topic}`];
    return (await Promise.all(names.map((name) => lettersOf(api, name)))).flat();
  };

  it.each(ways.filter(([, way]) => !way.isDeadLettered))("%s is refused", async (_, way) => {
    const { topic, heard, told } = await publish(way);
    expect(told).toMatch(reason.told);
    expect([heard, await lettersWith(topic)]).toEqual([[], []]);
  });

  const outcome = reason.letter === null ? "reaches a reader" : "becomes a dead letter";
  it.each(ways.filter(([, way]) => way.isDeadLettered))(`%s ${outcome}`, async (_, way) => {
    const { topic, heard, told } = await publish(way);
    expect(told).toMatch(ACCEPTED);
    if (reason.letter === null) return expect.poll(() => heard).toEqual([payload]);
    const publisher = way.isBridge ? { bridge: topic } : { clientId: topic };
    const letter = {
      payload: payload.slice(0, 1024),
      publisher,
      reason: expect.stringMatching(reason.letter),
    };
    await expect.poll(() => lettersWith(topic)).toEqual([letter]);
    expect(heard).toEqual([]);
  });
});
