/**
 * Runs the manual's Compose commands for backups, restores, recovery and secret rotation. Each test has a
 * copy of the Compose files, because the manual tells the reader to edit them.
 */
import { chmodSync, cpSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort, isReady } from "../../../load/lib/support.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { readText } from "../../tidy/source.ts";
import { clear, uniqueName } from "./engine.ts";

const COMMAND_MS_MAX = 900_000;
const POLL = { timeout: 60_000, interval: 250 };
const SINGLE = "docker-compose.yml";
const CLUSTER = "docker-compose.cluster.yml";

const section = (page: string, title: string) => commandsOf(readText(`docs/${page}.md`), title);

/** Copies a Compose file into a new project. Its containers and volumes are removed after the test. */
async function createProject(file: string) {
  const folder = testDirectory("compose");
  const name = uniqueName();
  const env = {
    COMPOSE_PROJECT_NAME: name,
    COMPOSE_FILE: file,
    BROKER_IMAGE: name,
    MQTT_PORT: String(await freePort()),
    HTTP_PORT: String(await freePort()),
  };
  const url = `http://127.0.0.1:${env.HTTP_PORT}`;
  const type = (command: string) =>
    run("sh", ["-c", `exec < /dev/null; cd "$0" && ${command}`, folder], env, COMMAND_MS_MAX);
  const ready = () => expect.poll(() => isReady(url), POLL).toBe(true);

  function edit(from: string, to: string) {
    const text = readFileSync(join(folder, file), "utf8");
    expect(text).toContain(from);
    writeFileSync(join(folder, file), text.replace(from, to));
  }

  async function publish(body: string) {
    await ready();
    expect((await fetch(`${url}/topics/a/messages`, { method: "POST", body })).status).toBe(201);
  }

  async function payloads() {
    await ready();
    const response = await fetch(`${url}/topics/a/messages?from=earliest`);
    const { messages } = (await response.json()) as { messages: { payload: string }[] };
    return messages.map(({ payload }) => payload);
  }

  for (const path of [file, "docker"]) cpSync(path, join(folder, path), { recursive: true });
  edit("context: .", `context: ${JSON.stringify(repositoryRoot())}`);
  onTestFinished(async () => {
    await type("docker compose down --volumes");
    await clear(["rmi", name]);
  });
  return { name, url, folder, type, edit, publish, payloads };
}

it.each([
  { file: SINGLE, volume: '"data:/data"', services: ["jangada"] },
  { file: CLUSTER, volume: '"data1:/data"', services: ["node1", "node2", "node3"] },
])("the manual's commands back up and restore the cluster of $file", async ({ file, volume, services }) => {
  const { folder, type, edit, publish, payloads } = await createProject(file);
  const backups = join(folder, "backups");
  mkdirSync(backups);
  chmodSync(backups, 0o777);
  edit(volume, `${volume}, "./backups:/backups"`);
  await type("docker compose up --wait");

  await publish("before the backup");
  for (const command of section("storage/backup", "Backups in a container"))
    await type(command.replace("-T jangada", `-T ${services[0]}`));
  await publish("after the backup");

  const backup = `backups/${readdirSync(backups)[0]}`;
  for (const command of section("storage/backup", "Restoring in a container")) {
    for (const service of command.includes(" restore ") ? services : services.slice(0, 1))
      await type(command.replace("-T jangada", `-T ${service}`).replace("FILE", backup));
  }
  await publish("after the restore");
  expect(await payloads()).toEqual(["before the backup", "after the restore"]);
});

describe("recovery from quorum loss", () => {
  const [, recover = ""] = /```sh\n(docker\/recover.*)\n```/.exec(readText("docker/README.md")) ?? [];

  it("refuses while another node has data, and rebuilds the cluster once two volumes are lost", async () => {
    const { name, url, folder, type, publish, payloads } = await createProject(CLUSTER);
    await type("docker compose up --wait");
    await publish("before the loss");
    await expect(type(recover)).rejects.toThrow("the cluster needs no recovery");
    await type("docker compose stop node2 node3");
    await expect(type(recover)).rejects.toThrow("node2 still has its data");
    await type("docker compose up --wait");
    await publish("after the refusals");
    await expect
      .poll(() => type("docker compose exec -T node1 jangada history a"), POLL)
      .toContain("refusals");

    await type(
      `docker compose rm --stop --force node2 node3 && docker volume rm ${name}_data2 ${name}_data3`,
    );
    await type("docker compose up --detach");
    await expect.poll(() => isReady(url), POLL).toBe(false);
    for (const path of ["/", "/overview", "/metrics", "/topics/a/messages"])
      await expect.poll(async () => (await fetch(`${url}${path}`)).status, POLL).toBe(200);

    await expect(type(recover.replace("node1", "node3"))).rejects.toThrow("node1 still has its data");
    await type(recover);
    await publish("after the recovery");
    expect(await payloads()).toEqual(["before the loss", "after the refusals", "after the recovery"]);
    const [backup = "", ...more] = readdirSync(folder).filter((file) => file.includes(".backup"));
    expect([statSync(join(folder, backup)).mode & 0o777, more]).toEqual([0o600, []]);

    // The rebuilt cluster must keep working without node 1, which was the only node that kept its data.
    await type("docker compose stop node1");
    await expect.poll(() => type("docker compose exec -T node2 jangada pub a last"), POLL).toBeDefined();
  });

  it("continues after it was interrupted at the backup, and after it has emptied a volume", async () => {
    const { name, folder, type, publish, payloads } = await createProject(CLUSTER);
    await type("docker compose up --wait");
    await publish("before the loss");
    await expect.poll(() => type("docker compose exec -T node1 jangada history a"), POLL).toContain("loss");
    await type(`docker compose down && docker volume rm ${name}_data2 ${name}_data3`);

    const script = readText("docker/recover.sh");
    for (const [step, interrupted] of [
      ["jangada backup -", "false"],
      ["jangada restore - > /dev/null", '[ "$JANGADA_NODE_ID" != 1 ] && jangada restore -'],
    ] as const) {
      expect(script).toContain(step);
      writeFileSync(join(folder, "docker/recover.sh"), script.replace(step, interrupted));
      await expect(type(recover)).rejects.toThrow();
    }
    expect(await type("docker compose run --rm --no-deps --entrypoint ls node1 -A /data")).toBe("");
    writeFileSync(join(folder, "docker/recover.sh"), script);
    await type(recover);
    expect(await payloads()).toEqual(["before the loss"]);
  });
});

it("the manual's commands rotate the cluster secret, and the cluster accepts a publish after each restart", async () => {
  const { type, edit, publish, payloads } = await createProject(CLUSTER);
  const [createSecret = "", ...restarts] = section("operations/secret-rotation", "With Compose");
  const oldSecret = "/run/jangada/cluster-secret";
  const newSecret = "/run/jangada/cluster-secret-2";
  const only = (secret: string) => `JANGADA_CLUSTER_SECRET_FILE: ${secret}`;
  const both = (secret: string, additional: string) =>
    `${only(secret)}\n    JANGADA_ADDITIONAL_CLUSTER_SECRET_FILE: ${additional}`;
  await type("docker compose up --wait");
  edit("/data/cluster-secret", "/data/cluster-secret-2");
  await type(createSecret);

  let settings = only(oldSecret);
  for (const next of [both(oldSecret, newSecret), both(newSecret, oldSecret), only(newSecret)]) {
    edit(settings, next);
    settings = next;
    for (const restart of restarts) {
      await type(restart);
      await publish("restarted");
    }
  }
  expect(await payloads()).toHaveLength(9);
  for (const node of ["node1", "node2", "node3"])
    expect(await type(`docker compose exec -T ${node} printenv JANGADA_CLUSTER_SECRET_FILE`)).toBe(newSecret);
});
