/** Tests that this build opens the data directory and the backup that each released build has written. */
import { join } from "node:path";
import { connect, connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { runCommand } from "../../../load/lib/commands.js";
import { HttpConnection, readHistory } from "../../../load/lib/http-client.js";
import { builtFile } from "../../../load/lib/paths.js";
import { builtCheckout, programOf, RELEASES } from "../../../load/lib/releases.js";
import { type Server, startServer } from "../../../load/lib/server.js";
import { testDirectory } from "../../support/cleanup.js";

/** The first release has no backups. */
const FIRST = "fb81f78";
const BEFORE_1_0 = [FIRST, "098de97", "4b71903", "4d5b3ab"];
const READINGS = Array.from({ length: 2_000 }, (_, at) => JSON.stringify({ at, text: "é".repeat(at % 300) }));
const DEVICE = { clientId: "lamp", clean: false, reconnectPeriod: 0 };

const urlOf = (protocol: "http" | "mqtt", server: Server): string =>
  `${protocol}://${server[protocol].host}:${server[protocol].port}`;

async function started(dataDir: string, program?: string): Promise<Server> {
  const server = await startServer({ dataDir, program, readyTimeoutMs: 120_000 });
  onTestFinished(async () => void (await server.child.stop("SIGKILL")));
  return server;
}

async function publish(server: Server, topic: string, payloads: string[], retain = false): Promise<void> {
  const client = await connectAsync(urlOf("mqtt", server), { reconnectPeriod: 0 });
  await Promise.all(payloads.map((payload) => client.publishAsync(topic, payload, { qos: 1, retain })));
  await client.endAsync();
}

async function expectWhole(server: Server): Promise<void> {
  const history: unknown[] = [];
  const connection = new HttpConnection(server.http);
  await readHistory(connection, "readings", ({ payload }) => history.push(payload)).finally(() =>
    connection.close(),
  );
  expect(history).toEqual(READINGS);

  // The listener has to be there before the CONNACK, which the queued commands follow at once.
  const device = connect(urlOf("mqtt", server), DEVICE);
  onTestFinished(() => device.endAsync(true));
  const received: string[] = [];
  device.on("message", (topic, payload) => received.push(`${topic} ${payload}`));
  await expect.poll(() => received, { timeout: 30_000 }).toEqual(["lamp/set on", "lamp/set off"]);
  await device.subscribeAsync("lamp/state");
  await expect.poll(() => received.slice(2), { timeout: 30_000 }).toEqual(["lamp/state dim"]);
}

it.each([...BEFORE_1_0, ...RELEASES.keys()])(
  "messages, retained messages and a persistent session of %s survive, in its data and in its backup",
  async (release) => {
    const old = programOf(await builtCheckout(release));
    const directory = testDirectory("released-data");
    const [data, backup, restored] = [
      join(directory, "data"),
      join(directory, "backup"),
      join(directory, "restored"),
    ];

    // The first half is in a checkpoint, and the second only in the log.
    let server = await started(data, old);
    const device = await connectAsync(urlOf("mqtt", server), DEVICE);
    await device.subscribeAsync("lamp/set", { qos: 1 });
    await device.endAsync();
    await publish(server, "readings", READINGS.slice(0, 1_000));
    await publish(server, "lamp/state", ["dim"], true);
    await publish(server, "lamp/set", ["on"]);
    await server.child.stop("SIGTERM");
    server = await started(data, old);
    await publish(server, "readings", READINGS.slice(1_000));
    await publish(server, "lamp/set", ["off"]);
    if (release !== FIRST)
      await runCommand(process.execPath, old, "backup", backup, "--url", urlOf("http", server));
    await server.child.stop("SIGKILL");

    await expectWhole(await started(data));
    if (release === FIRST) return;
    await runCommand(process.execPath, builtFile("jangada.js"), "restore", backup, "--data-dir", restored);
    await expectWhole(await started(restored));
  },
);
