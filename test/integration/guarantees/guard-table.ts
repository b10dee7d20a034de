/** A table with one valid request for each route that changes state. guards.slow.test.ts fails if a route is missing here. */
import type { IClientOptions, MqttClient } from "mqtt";
import { expect } from "vitest";
import { receiver } from "../../support/endpoints.ts";
import type { Api } from "../consumers/api.ts";
import { PASSWORD, ISSUER as SINGLE_ISSUER } from "../http/access/closed-host.ts";

const ISSUER = { ...SINGLE_ISSUER, sharedUsers: true };

/** The helpers that an entry of the table may use to prepare its request. */
export interface Scene {
  readonly api: Api;
  /** A fresh name that is valid for a topic, a consumer, a user and a client. */
  readonly name: string;
  /** An address that the test owns, and that never responds. */
  readonly silent: string;
  connect(clientId: string, options?: IClientOptions): Promise<MqttClient>;
}

export interface Change {
  /** The values for the route's path and query parameters. */
  readonly given?: Readonly<Record<string, string>>;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** Set if the request's success shows only in its response, not in the state. */
  readonly leavesNoTrace?: boolean;
  after?(): Promise<unknown>;
}

type Row = (scene: Scene) => Change | Promise<Change>;

/** Prepares a topic with a retained message, so that the precondition `If-None-Match: *` fails. */
const onTopic =
  (body?: unknown, more = {}): Row =>
  async ({ api, name }) => {
    await api.do(`POST /topic/messages?topic=${name}&retain=true`, { a: 1 });
    return { given: { topic: name, prefix: name, ...more }, body };
  };

const onConsumer =
  (body?: unknown): Row =>
  async ({ api, name }) => {
    // Lease the job for an hour, so that the lease cannot expire and change the state while another route is tested.
    await api.add(name, { ackWaitSeconds: 3_600 });
    await api.publish(`${name}/x`, "1");
    return { given: { name }, body };
  };

const onAlarm =
  (bodyOf?: (name: string) => unknown): Row =>
  async ({ api, name }) => {
    await api.do(`PUT /alarms/${name}`, { filter: name, when: "> 1" });
    return { given: { name }, body: bodyOf?.(name) };
  };

const onLetter: Row = async ({ api, name }) => {
  await api.add(name, { ackWaitSeconds: 3_600 });
  await api.bury(name, "1");
  return { given: { name, id: (await api.do(`GET /consumers/${name}/dead`)).jobs[0].id } };
};

const groupOf = (name: string): string => `$share/${name}/${name}`;

const onGroup =
  (body?: unknown): Row =>
  async ({ api, name }) => {
    await api.do(`PUT /share?group=${groupOf(name)}`, {});
    return { given: { group: groupOf(name) }, body };
  };

/** Prepares a group with a dead letter. Its worker then leaves, so that a redriven letter stays in the backlog. */
const onGroupLetter: Row = async (scene) => {
  const { api, name, connect } = scene;
  const group = groupOf(name);
  await onGroup()(scene);
  const worker = await connect(name, {
    protocolVersion: 5,
    customHandleAcks: (_topic, _payload, _packet, respond) => respond(0x99),
  });
  await worker.subscribeAsync(group, { qos: 1 });
  await api.publish(name, "1");
  await expect.poll(() => api.do(`GET /share?group=${group}`)).toMatchObject({ dead: 1 });
  await worker.endAsync();
  await expect.poll(() => api.do(`GET /share?group=${group}`)).toMatchObject({ workers: [] });
  return { given: { group, id: (await api.do(`GET /share/dead?group=${group}`)).jobs[0].id } };
};

const onDelay: Row = async ({ api, name }) => {
  await api.do(`POST /topic/messages?topic=${name}&delay=1h&key=k`, "1");
  return { given: { topic: name, key: "k" } };
};

const onClient: Row = async ({ name, connect }) => {
  await connect(name);
  return { given: { id: name } };
};

const onUser =
  (body?: unknown): Row =>
  async ({ api, name }) => {
    await api.do("POST /access/users", { name });
    return { given: { name, to: name }, body };
  };

/** The highest member id so far. Member ids cannot be reused. */
let lastMember = 3;

function newMember({ api, silent }: Scene): { body: object; id: string; after(): Promise<unknown> } {
  lastMember += 1;
  const id = String(lastMember);
  return {
    id,
    body: { id, peer: silent, learner: true },
    after: () => api.ask(`DELETE /cluster/members/${id}`),
  };
}

async function onLearner(scene: Scene): Promise<Change> {
  const { id, body, after } = newMember(scene);
  await scene.api.do("POST /cluster/members", body);
  return { given: { id }, after };
}

const IMPORT = { readings: [{ time: Date.UTC(2020, 0), value: 1 }] };

/** The requests by `operationId`. Routes that differ only in taking the name from the path or the query share an entry. */
export const CHANGES: Readonly<Record<string, Row>> = {
  publish: onTopic("2", { retain: "true" }),
  publishRecords: onTopic({ payload: "2" }, { retain: "true" }),
  request: ({ name }) => ({ given: { topic: `echo/${name}`, timeout: "240" }, body: "1" }),
  patchRetained: onTopic({ a: 2 }),
  transact: ({ name }) => ({ body: { publish: [{ topic: name, payload: "1" }] } }),
  createTopic: ({ name }) => ({ body: { name } }),
  updateTopic: onTopic({ retention: { bytes: 1e9 } }),
  deleteTopic: onTopic(),
  deleteTopics: onTopic(),
  importReadings: onTopic(IMPORT),
  async removeImported({ api, name }) {
    await api.do(`POST /topic/imported?topic=${name}`, IMPORT);
    return { given: { topic: name } };
  },
  setRetention: ({ name }) => ({ given: { filter: name }, body: { age: "1d" } }),
  async removeRetention({ api, name }) {
    await api.do(`PUT /retention?filter=${name}`, { age: "1d" });
    return { given: { filter: name } };
  },
  setSchema: ({ name }) => ({ given: { filter: name }, body: { type: "number" } }),
  setSchemas: ({ name }) => ({ body: { schemas: [{ filter: name, schema: { type: "number" } }] } }),
  async removeSchema({ api, name }) {
    await api.do(`PUT /schemas?filter=${name}`, { type: "number" });
    return { given: { filter: name } };
  },
  checkSchema: ({ name }) => ({ given: { filter: name }, body: { type: "number" }, leavesNoTrace: true }),
  setShare: ({ name }) => ({ given: { name }, body: { order: "topic" } }),
  putGroup: ({ name }) => ({ given: { group: groupOf(name) }, body: {} }),
  changeGroup: onGroup({ workers: ["root"] }),
  deleteGroup: onGroup(),
  redriveGroup: onGroupLetter,
  discardGroup: onGroupLetter,
  redriveGroupJob: onGroupLetter,
  discardGroupJob: onGroupLetter,
  countRemovals: ({ name }) => ({ body: { topic: name }, leavesNoTrace: true }),
  applyRetention: () => ({ leavesNoTrace: true }),
  setAlarm: ({ name }) => ({ given: { name }, body: { filter: name, when: "> 1" } }),
  removeAlarm: onAlarm(),
  muteAlarm: onAlarm(() => ({ for: "1h" })),
  forgetAlarmTopic: onAlarm((topic) => ({ topic })),
  cancelDelayed: onDelay,
  clearDelayed: onDelay,
  putConsumer: ({ name }) => ({ given: { name }, body: { filters: [name] } }),
  changeConsumer: onConsumer({ paused: true }),
  deleteConsumer: onConsumer(),
  pull: onConsumer(),
  async ack(scene) {
    await onConsumer()(scene);
    const [job] = await scene.api.pull(scene.name);
    return { given: { name: scene.name }, body: { done: [job?.receipt] } };
  },
  async rotateSecret({ api, name, silent }) {
    await api.add(name, { to: `http://${silent}/` });
    return { given: { name }, leavesNoTrace: true };
  },
  async testWebhook({ name }) {
    return { given: { name }, body: { to: (await receiver()).url }, leavesNoTrace: true };
  },
  redrive: onLetter,
  discard: onLetter,
  redriveJob: onLetter,
  discardJob: onLetter,
  setClientPresence: ({ api }) => ({
    body: { enabled: true },
    after: () => api.do("PUT /presence/clients", { enabled: false }),
  }),
  forgetSession: onClient,
  kickClient: onClient,
  addMember: newMember,
  removeMember: onLearner,
  promoteMember: async (scene) => ({ ...(await onLearner(scene)), leavesNoTrace: true }),
  transferLeadership: () => ({}),
  checkCluster: () => ({ body: {}, leavesNoTrace: true }),
  backup: () => ({ leavesNoTrace: true }),
  reportBackupFailure: () => ({ body: { cause: "a test" }, leavesNoTrace: true }),
  confirmBackup: () => ({ leavesNoTrace: true }),
  erase: () => ({ leavesNoTrace: true }),
  streamKey: () => ({ leavesNoTrace: true }),
  setPins: ({ name }) => ({ body: { pins: [name] } }),
  checkFiles: () => ({ leavesNoTrace: true }),
  giveUpDamage: () => ({ body: { nodeId: "1", path: "damaged", messages: 1 } }),
  logIn: () => ({ body: { user: "root", password: PASSWORD }, leavesNoTrace: true }),
  logOut: () => ({ leavesNoTrace: true }),
  createTicket: ({ name }) => ({ body: { topics: [name] }, leavesNoTrace: true }),
  addUser: ({ name }) => ({ body: { name } }),
  changeUser: onUser({ blocked: true }),
  removeUser: onUser(),
  changeLimits: onUser({ connections: 1 }),
  async applyAccess({ api, name }) {
    const rules = await api.do("GET /access");
    return { body: { ...rules, users: [...rules.users, { name }] } };
  },
  importAccess: ({ name }) => ({ body: { acl: `user ${name}\ntopic read ${name}` } }),
  grant: ({ name }) => ({ body: { to: "root", rights: ["read"], filter: name } }),
  async revoke({ api, name }) {
    await api.do("POST /access/grants", { to: "root", rights: ["read"], filter: name });
    return { given: { to: "root", rights: "read", filter: name } };
  },
  addDenyRules: ({ name }) => ({ body: { to: "guest", rights: ["read"], filter: name } }),
  async removeDenyRules({ api, name }) {
    await api.do("POST /access/deny", { to: "guest", rights: ["read"], filter: name });
    return { given: { to: "guest", rights: "read", filter: name } };
  },
  setIssuer: ({ name }) => ({ given: { name }, body: ISSUER }),
  async changeIssuer({ api, name }) {
    await api.do(`PUT /access/issuers?name=${name}`, ISSUER);
    return { given: { name }, body: { allowDelayed: true } };
  },
  async revokeTokens({ api, name }) {
    await api.do(`PUT /access/issuers?name=${name}`, ISSUER);
    return { body: { issuer: name, id: name } };
  },
  async restoreTokens({ api, name }) {
    await api.do(`PUT /access/issuers?name=${name}`, ISSUER);
    await api.do("POST /access/revocations", { issuer: name, id: name });
    return { given: { issuer: name, id: name } };
  },
  revokeCertificates: ({ name }) => ({ body: { certificates: [{ issuer: `CN=${name}`, serial: "01" }] } }),
  async restoreCertificate({ api, name }) {
    const given = { issuer: `CN=${name}`, serial: "01" };
    await api.do("POST /access/revoked-certificates", { certificates: [given] });
    return { given };
  },
  async removeIssuer({ api, name }) {
    await api.do(`PUT /access/issuers?name=${name}`, ISSUER);
    return { given: { name } };
  },
};
