/** Probes for MQTT. */
import type { IClientOptions, IClientPublishOptions, IClientSubscribeOptions } from "mqtt";
import { generate } from "mqtt-packet";
import { expect } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { Device, type Transport } from "../matrix-stage.ts";
import { BOTH, delayedOf, repliesWith, scheduledRuns } from "./http-probes.ts";
import { presencesOf } from "./stream-probes.ts";
import { tokenOf } from "./trial.ts";
import { payloadOf, type Visit, type Way } from "./visit.ts";

type Probe = Way["run"];
type Properties = Record<string, string>;

/** A guest's connection. Its calls resolve when the node accepts them, refuses them or closes the connection. */
class Connection {
  readonly device: Device;
  /** The topic, payload and properties of every message so far. */
  text = "";
  isEnded = false;

  private constructor(device: Device) {
    this.device = device;
    device.client.on("packetreceive", (packet) => {
      if (packet.cmd === "publish")
        this.text += `${packet.topic} ${packet.payload} ${JSON.stringify(packet.properties)}\n`;
    });
    // MQTT.js may emit `close` before it has handled the last packet.
    void device.closed.then(() => setImmediate(() => (this.isEnded = true)));
  }

  static async open(visit: Visit, options: IClientOptions = {}, transport?: Transport): Promise<Connection> {
    const device = new Device(visit.node, visit.guest.token, { clientId: visit.name, ...options }, transport);
    const connection = new Connection(device);
    visit.atEnd(() => device.drop());
    const code = await device.connected;
    if (code !== 0) {
      visit.assertRefusedConnection(code);
      await device.drop();
    }
    return connection;
  }

  /** Connects with a new token that has no permissions, and then renews it with the guest's. */
  static async renewed(visit: Visit): Promise<Connection> {
    const proofOf = (token: string) => ({
      authenticationMethod: "token",
      authenticationData: Buffer.from(token),
    });
    const first = proofOf(await tokenOf(visit.guest.user, {}));
    const device = await Device.open(visit.node, null, { clientId: visit.name, properties: first });
    const connection = new Connection(device);
    visit.atEnd(() => device.drop());
    const properties = proofOf(visit.guest.token);
    device.client.stream.write(
      generate({ cmd: "auth", reasonCode: 0x19, properties }, { protocolVersion: 5 }),
    );
    // The node handles the packets after an AUTH only once it has the new token.
    await connection.subscribe("$SYS/none");
    return connection;
  }

  /** Resolves with whether the node granted the subscription. */
  subscribe(filter: string, options: Partial<IClientSubscribeOptions> = {}): Promise<boolean> {
    return this.#attempt(() => this.device.client.subscribeAsync(filter, { qos: 1, ...options }));
  }

  publish(
    topic: string,
    options: IClientPublishOptions = {},
    payload = String(payloadOf(topic)),
  ): Promise<boolean> {
    return this.#attempt(() => this.device.client.publishAsync(topic, payload, { qos: 1, ...options }));
  }

  async #attempt(call: () => Promise<unknown>): Promise<boolean> {
    if (!this.device.client.connected) return false;
    const isAccepted = call().then(
      () => true,
      () => false,
    );
    return Promise.race([isAccepted, this.device.closed.then(() => false)]);
  }
}

const withProperties = (userProperties: Properties) => ({ properties: { userProperties } });

const publishing =
  (
    publish: (connection: Connection, topic: string) => Promise<unknown>,
    result: (visit: Visit) => Promise<string> = (visit) => visit.stored(),
    transport?: Transport,
  ): Probe =>
  async (visit) => {
    const connection = await Connection.open(visit, {}, transport);
    await visit.meanwhile();
    for (const topic of visit.topics) await publish(connection, topic);
    // The node acknowledges in order, so this also waits for publishes at QoS 0.
    await connection.publish(`${visit.fresh}/last`);
    return result(visit);
  };

export const publishes = (options: IClientPublishOptions = {}, transport?: Transport): Probe =>
  publishing((connection, topic) => connection.publish(topic, options), undefined, transport);

export const publishesAfterRenewal: Probe = async (visit) => {
  const connection = await Connection.renewed(visit);
  await visit.meanwhile();
  for (const topic of visit.topics) await connection.publish(topic);
  return visit.stored();
};

export const receivesAfterRenewal: Probe = async (visit) => {
  const connection = await Connection.renewed(visit);
  await connection.subscribe(visit.filter);
  await visit.meanwhile();
  await visit.publish();
  return visit.received(connection);
};

export const publishesDelayed = publishing((it, topic) => it.publish(`$delayed/600/${topic}`), delayedOf);

/** Defines an alias for each topic, and later publishes through the aliases alone. */
export const publishesByAlias: Probe = async (visit) => {
  const connection = await Connection.open(visit);
  const publish = (at: number, topic: string): Promise<boolean> =>
    connection.publish(topic, { properties: { topicAlias: at + 1 } });
  for (const [at, topic] of visit.topics.entries()) await publish(at, topic);
  await visit.admin(`DELETE /topics?prefix=${visit.prefix}/`);
  await visit.meanwhile();
  for (const at of visit.topics.keys()) await publish(at, "");
  return visit.stored();
};

export const publishesIfAbsent = publishes({
  retain: true,
  ...withProperties({ "jangada-if-none-match": "*" }),
});

export const schedules: Probe = async (visit) => {
  const connection = await Connection.open(visit);
  const every = withProperties({ "jangada-key": "k", "jangada-every": "1s" });
  for (const topic of visit.topics) await connection.publish(`$delayed/0/${topic}`, every);
  await visit.meanwhile();
  return scheduledRuns(visit);
};

export const repliesOverMqtt = repliesWith(async (visit) => {
  const connection = await Connection.open(visit);
  return (topic) => connection.publish(topic, {}, BOTH);
});

const PERSISTENT = { clean: false };

/** Closes a connection to a persistent session without DISCONNECT, and waits until the cluster knows it. */
async function leave(visit: Visit, { device }: Connection): Promise<void> {
  await device.drop();
  if ((await device.connected) !== 0) return;
  const session = `GET /session?id=${device.client.options.clientId}`;
  await eventually(async () => expect((await visit.admin(session)).connected).toBe(false), 50);
}

function withWills(visit: Visit, willDelayInterval: number): Promise<Connection[]> {
  return Promise.all(
    visit.topics.map((topic, at) => {
      const will = { topic, payload: Buffer.from("gone"), properties: { willDelayInterval } };
      return Connection.open(visit, { ...PERSISTENT, clientId: `${visit.name}-${at}`, will });
    }),
  );
}

export const leavesWills: Probe = async (visit) => {
  const connections = await withWills(visit, 0);
  await visit.meanwhile();
  for (const connection of connections) await leave(visit, connection);
  return visit.stored();
};

/** A delayed will is published at the latest when its session ends. */
export const leavesDelayedWills: Probe = async (visit) => {
  for (const connection of await withWills(visit, 300)) await leave(visit, connection);
  await visit.meanwhile();
  for (const at of visit.topics.keys()) {
    const session = `/session?id=${visit.name}-${at}`;
    if (await visit.exists(session)) await visit.admin(`DELETE ${session}`);
  }
  return visit.stored();
};

export const announces =
  (grace: string, leaves = false): Probe =>
  async (visit) => {
    for (const [at, topic] of visit.topics.entries()) {
      const presence = withProperties({ "jangada-presence": topic, "jangada-grace": grace });
      const { device } = await Connection.open(visit, { clientId: `${visit.name}-${at}`, ...presence });
      if (device.client.connected)
        await eventually(async () => expect(await visit.stored()).toContain(topic), 50);
      if (leaves) await device.drop();
    }
    await visit.meanwhile();
    return presencesOf(visit);
  };

/** A client that may write `#` needs no grant to report the state of the bridge that has its client id. */
export const reportsBridgeState: Probe = async (visit) => {
  const accepted = [];
  for (const clientId of ["north", "south"]) {
    const connection = await Connection.open(visit, { clientId });
    if (await connection.publish(`$SYS/broker/connection/${clientId}/state`, {}, "1"))
      accepted.push(clientId);
  }
  return accepted.join();
};

type Filters = (visit: Visit) => readonly string[];

export const WIDE: Filters = ({ filter }) => [filter];
export const EXACT: Filters = ({ topics }) => topics;
/** A shared subscription that overlaps the rule, and one for each topic. */
export const SHARED: Filters = ({ name, filter, topics }) =>
  [filter, ...topics].map((it, at) => `$share/${name}-${at}/${it}`);

/** Runs a probe of `SHARED` with shared subscriptions that keep each topic's order. */
export const inOrder =
  (probe: Probe): Probe =>
  async (visit) => {
    for (const filter of SHARED(visit))
      await visit.admin(`PUT /shares?name=${filter.split("/")[1]}`, { order: "topic" });
    return probe(visit);
  };

interface Subscribing {
  readonly qos?: 0 | 1 | 2;
  readonly userProperties?: Properties;
  readonly transport?: Transport;
  readonly connect?: IClientOptions;
}

/** Subscribes. If the node grants no filter, the connection is closed, because nothing will arrive. */
async function subscribed(
  visit: Visit,
  filters: Filters,
  { qos = 1, userProperties, transport, connect }: Subscribing = {},
): Promise<Connection> {
  const connection = await Connection.open(visit, connect, transport);
  const granted = [];
  for (const filter of filters(visit))
    granted.push(
      await connection.subscribe(filter, { qos, ...(userProperties && withProperties(userProperties)) }),
    );
  if (!granted.includes(true)) await connection.device.drop();
  return connection;
}

export const receivesLive =
  (filters: Filters, how?: Subscribing): Probe =>
  async (visit) => {
    const connection = await subscribed(visit, filters, how);
    await visit.meanwhile();
    await visit.publish(`&qos=${how?.qos ?? 1}`);
    return visit.received(connection);
  };

export const receivesStored =
  (filters: Filters, how?: Subscribing): Probe =>
  async (visit) =>
    visit.received(await subscribed(visit, filters, how));

/** Has both topics published, without the retain flag, before it subscribes. */
export const replaysHistory: Probe = async (visit) => {
  await visit.publish();
  return receivesStored(WIDE, { userProperties: { "jangada-last": "10" } })(visit);
};

/** Resumes the session, and has the neighbour published once more, which follows all that the session held. */
async function resumed(visit: Visit): Promise<string> {
  const connection = await Connection.open(visit, PERSISTENT);
  const last = `${visit.guest.root}/last/${visit.name}`;
  await connection.subscribe(last);
  await visit.admin(`POST /topic/messages?topic=${last}`, 1);
  await eventually(() => expect(connection.isEnded || connection.text.includes(last)).toBe(true), 25);
  return visit.received(connection);
}

export const resumesBacklog =
  (filters: Filters): Probe =>
  async (visit) => {
    await leave(visit, await subscribed(visit, filters, { connect: PERSISTENT }));
    await visit.publish();
    await visit.meanwhile();
    return resumed(visit);
  };

export const resumesInFlight =
  (filters: Filters, qos: 1 | 2): Probe =>
  async (visit) => {
    const connection = await subscribed(visit, filters, { qos, connect: PERSISTENT });
    // A corked socket sends nothing, so the messages stay unacknowledged.
    connection.device.client.stream.cork();
    await visit.publish(`&qos=${qos}`);
    await visit.received(connection);
    await leave(visit, connection);
    await visit.meanwhile();
    return resumed(visit);
  };
