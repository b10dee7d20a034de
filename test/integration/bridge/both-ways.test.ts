/** Tests which messages cross a bridge, how their topics are mapped, and that they do not loop back. */
import { afterAll, beforeAll, describe, expect, it, type TestContext } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api } from "../consumers/api.ts";
import { startAedes, startJangada, startMosquitto } from "./brokers.ts";
import { connectBridge, type Side, sideAt } from "./support.ts";

let node: TestNode;
let api: Api;
let bridges = 0;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

const here = (filter: string): Promise<Side> => sideAt(`mqtt://127.0.0.1:${node.mqttPort}`, filter);
const mosquitto = async (context: TestContext): Promise<string> => `mqtt://${await startMosquitto(context)}`;

describe.for([
  { other: "mosquitto", start: mosquitto, protocol: "auto", spoken: "5.0" },
  { other: "mosquitto", start: mosquitto, protocol: "3.1.1", spoken: "3.1.1" },
  { other: "Jangada", start: () => startJangada(), protocol: "auto", spoken: "5.0" },
  { other: "Jangada", start: () => startJangada(), protocol: "3.1.1", spoken: "3.1.1" },
  { other: "aedes", start: () => startAedes(), protocol: "auto", spoken: "5.0" },
  { other: "an old aedes", start: () => startAedes({ isOld: true }), protocol: "auto", spoken: "3.1.1" },
])("with $other, protocol $protocol,", ({ other, start, protocol, spoken }) => {
  const protocolVersion = other === "an old aedes" ? 4 : 5;

  it("topics bridged in both directions deliver each message once", async (context) => {
    const to = await start(context);
    const name = `echo${++bridges}`;
    const [near, far] = [await here(`${name}/#`), await sideAt(to, "site/#", { protocolVersion })];
    await connectBridge(api, name, {
      to,
      protocol,
      localPrefix: `${name}/`,
      prefix: "site/",
      in: [`${name}/#`],
    });
    // Each message reaches both sides before the next is sent, so a loop would show. Identical messages must not be taken for loops.
    const said = ["near a 1", "far a 2", "near a 1", "far a 1", "far b/c 3", "near a 2", "far a 4"];
    const lines: string[] = [];
    for (const step of said) {
      const line = step.replace(/^\w+ /, "");
      lines.push(line);
      await (step.startsWith("near") ? near.say(`${name}/${line}`) : far.say(`site/${line}`));
      await near.hears(...lines.map((it) => `${name}/${it}`));
      await far.hears(...lines.map((it) => `site/${it}`));
    }
    await api.shows(name, { link: { protocol: spoken }, done: 3, received: 4, refused: 0, lag: 0 });
  });
});

describe.for([
  ["mosquitto", mosquitto],
  ["Jangada", () => startJangada()],
] as const)("with %s", ([, start]) => {
  it.for(["5.0", "3.1.1"])(
    "over MQTT %s, retain flags and the clearing of a retained message cross the bridge",
    async (protocol, context) => {
      const to = await start(context);
      const name = `kept${++bridges}`;
      const [near, far] = [await here(`${name}/#`), await sideAt(to, `${name}/#`)];
      await far.say(`${name}/earlier 0`, { retain: true });
      await connectBridge(api, name, { to, protocol, in: [`${name}/#`] });
      await eventually(() => expect(near.heard).toHaveLength(1));
      const steps = [
        [near, "up 1", true],
        [far, "down 2", true],
        [near, "up 3", false],
        [far, "down 4", false],
        [near, "up ", true],
      ] as const;
      for (const [at, [side, line, retain]] of steps.entries()) {
        await side.say(`${name}/${line}`, { retain });
        await eventually(() => expect([near.heard.length, far.heard.length]).toEqual([at + 2, at + 2]));
      }
      for (const { packets } of [near, far])
        expect(packets.map(({ retain }) => retain)).toEqual([true, true, true, false, false, true]);
      for (const late of [await here(`${name}/#`), await sideAt(to, `${name}/#`)])
        await eventually(() =>
          expect([...late.heard].sort()).toEqual([`${name}/down 2`, `${name}/earlier 0`]),
        );
    },
  );

  it("properties, the expiry and binary payloads cross in both directions", async (context) => {
    const to = await start(context);
    const name = `rich${++bridges}`;
    const [near, far] = [await here(`${name}/down`), await sideAt(to, `${name}/up`)];
    await connectBridge(api, name, { to, in: [`${name}/#`] });
    const payload = Buffer.from([0, 255, 128, 10]);
    const properties = {
      contentType: "application/x-reading",
      responseTopic: "answers/7",
      correlationData: Buffer.from([1, 0, 2]),
      userProperties: { unit: "°C", tag: ["a", "b"] },
    };
    const options = { qos: 1, properties: { ...properties, messageExpiryInterval: 600 } } as const;
    await near.client.publishAsync(`${name}/up`, payload, options);
    await far.client.publishAsync(`${name}/down`, payload, options);
    for (const { packets } of [near, far]) {
      await eventually(() => expect(packets).toMatchObject([{ payload, properties }]));
      expect(packets[0]?.properties?.messageExpiryInterval).toBeGreaterThan(500);
      expect(packets[0]?.properties?.messageExpiryInterval).toBeLessThanOrEqual(600);
    }
  });

  it("each topic mapping of a bridge applies its own prefixes and direction", async (context) => {
    const to = await start(context);
    const name = `map${++bridges}`;
    const [near, far] = [await here(`${name}/#`), await sideAt(to, "#")];
    const mappings = [
      { pattern: "#", direction: "out", localPrefix: `${name}/sensors/`, prefix: "site/s/" },
      { pattern: "+/set", direction: "in", localPrefix: `${name}/lamps/`, prefix: "commands/" },
      { pattern: "", direction: "both", localPrefix: `${name}/mode`, prefix: "global-mode" },
    ];
    await connectBridge(api, name, { to, filters: [], mappings });
    await near.say(`${name}/lamps/hall/set stays`);
    await near.say(`${name}/sensors/t/1 20`);
    await near.say(`${name}/mode eco`);
    await far.hears("site/s/t/1 20", "global-mode eco");
    for (const line of [
      "site/s/t/2 stays",
      "commands/hall/get stays",
      "commands/hall/set on",
      "global-mode away",
    ])
      await far.say(line);
    await eventually(() =>
      expect(near.heard.slice(3)).toEqual([`${name}/lamps/hall/set on`, `${name}/mode away`]),
    );
  });

  it("pausing and resuming the bridge loses no message in either direction", async (context) => {
    const to = await start(context);
    const name = `pause${++bridges}`;
    const [near, far] = [await here(`${name}/down`), await sideAt(to, `${name}/up`)];
    await connectBridge(api, name, { to, in: [`${name}/down`] });
    await api.do(`PATCH /consumers/${name}`, { paused: true });
    await api.shows(name, { state: "paused", link: { connected: false } });
    const numbers = Array.from({ length: 300 }, (_, at) => at);
    await api.publishMany(`${name}/up`, numbers.length);
    await Promise.all(numbers.map((number) => far.say(`${name}/down ${number}`)));
    await api.shows(name, { lag: numbers.length, done: 0 });
    await api.do(`PATCH /consumers/${name}`, { paused: false });
    await far.hears(...numbers.map((number) => `${name}/up ${number}`));
    await near.hears(...numbers.map((number) => `${name}/down ${number}`));
  });
});
