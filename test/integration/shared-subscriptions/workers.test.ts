/** Tests what a group does about real workers that hang, that leave after each job, or that are away. */
import { connect } from "node:net";
import { generate, type IPublishPacket, type Packet, parser } from "mqtt-packet";
import { expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { Fleet, GROUP } from "./fleet.ts";

const QUOTED = `'${GROUP}'`;
const TRUCKS = Array.from({ length: 30 }, (_, at) => `t${at}`);

it("a worker of an ordered group that acknowledges nothing is named, and later loses its messages", async () => {
  const fleet = await Fleet.start();
  await fleet.admin("share set ingest --order topic");
  await fleet.worker("hung", { react: () => "hang" });
  for (const id of ["one", "two"]) await fleet.worker(id);
  expect(await fleet.admin(`share set ${QUOTED} --timeout 3s`)).toContain("timeout 3s");
  const all = await fleet.publish(TRUCKS, 90);
  await eventually(async () =>
    expect(await fleet.get("/metrics")).toContain('jangada_shared_worker_stalled_seconds{client="hung"}'),
  );
  await eventually(() => expect(fleet.processed.toSorted()).toEqual(all.toSorted()));
  expect(await fleet.admin("clients show hung")).toContain("acknowledged none within the group's timeout");
});

it("a change of a group's timeout or of its workers keeps the other", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED} --worker worker`);
  expect(await fleet.group()).toMatchObject({ timeoutSeconds: 1_800 });
  await fleet.admin(`share set ${QUOTED} --timeout none`);
  expect(await fleet.group()).toMatchObject({ timeoutSeconds: null, namedWorkers: ["worker"] });
  await fleet.admin(`share add ${QUOTED} --timeout 2h`);
  await fleet.admin(`share set ${QUOTED} --unset worker`);
  expect(await fleet.group()).toMatchObject({ timeoutSeconds: 7_200, namedWorkers: [] });
});

/**
 * Runs a worker that waits until it has been sent `sent` jobs, acknowledges the first, and sends DISCONNECT. It uses a
 * socket, because MQTT.js reads no further packet while a message is unacknowledged.
 */
async function doOneJob(fleet: Fleet, sent: number, reasonCode: number): Promise<void> {
  const options = { protocolVersion: 5 } as const;
  const socket = connect(fleet.mqttPort, "127.0.0.1");
  const send = (packet: Packet): boolean => socket.write(generate(packet, options));
  const jobs: IPublishPacket[] = [];
  const packets = parser(options).on("packet", (packet) => packet.cmd === "publish" && jobs.push(packet));
  socket.on("data", (bytes: Buffer) => packets.parse(bytes));
  send({
    cmd: "connect",
    clientId: "cron",
    username: "worker",
    password: Buffer.from(fleet.password),
    ...options,
  });
  send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic: GROUP, qos: 1 }] });
  await eventually(() => expect(jobs).toHaveLength(sent));
  fleet.processed.push(String(jobs[0]!.payload));
  send({ cmd: "puback", messageId: jobs[0]!.messageId! });
  send({ cmd: "disconnect", reasonCode });
  socket.end();
  await eventually(async () => expect((await fleet.group())?.connected).toBe(0));
}

it("a worker that sends DISCONNECT after each job gets all jobs done, in order", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  const all = await fleet.publish(["a"], 8);
  for (let left = all.length; left > 0; left -= 1) {
    await doOneJob(fleet, left, 0);
    expect(await fleet.group()).toMatchObject({ failing: 0, dead: 0 });
  }
  expect(fleet.processed).toEqual(all);
});

it("a DISCONNECT with an error code still counts against the unacknowledged messages", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  await fleet.publish(["a"], 8);
  for (const left of [8, 7]) await doOneJob(fleet, left, 0x80);
  expect((await fleet.group())?.failing).toBe(6);
});

it("readings with QoS 0 wait for the workers of a permanent group, even past their retention", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  const all = await fleet.publish(["a", "b"], 20, 0, 0);
  await eventually(async () => expect((await fleet.group())?.backlog).toBe(20));
  // A change of the rules makes retention run now.
  await fleet.admin("retention set 'trucks/#' --last 1 --yes");
  const worker = await fleet.connect({ username: "worker", password: fleet.password });
  await worker
    .on("message", (_, payload) => fleet.processed.push(String(payload)))
    .subscribeAsync(GROUP, { qos: 1 });
  await eventually(() => expect(fleet.processed).toEqual(all));
});
