/** Runs the `docker run` command of docker/README.md, with three containers in place of three machines. */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, it } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.ts";
import { isReady, removeDirectory, temporaryDirectory, waitUntil } from "../../../load/lib/support.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";
import { baseImage, clear, docker, uniqueName } from "./engine.ts";

const NAME = uniqueName();
const MACHINES = [1, 2, 3];
const READY_MS_MAX = 60_000;
/** The container's user differs from the test's, and must be able to read the secret. */
const MODE_FOR_ALL = 0o644;

const directory = temporaryDirectory("containers");
afterEach(async () => {
  const names = MACHINES.map((machine) => `${NAME}-${machine}`);
  await clear(
    ["rm", "--force", ...names],
    ["volume", "rm", "--force", ...names],
    ["network", "rm", NAME],
    ["rmi", NAME],
  );
  removeDirectory(directory);
});

/** Adapts the command to one machine: its node id, host name and volume, and free ports on this host. */
function onMachine(command: string, machine: number, secret: string): string {
  return command
    .replace("docker run -d", `docker run -d --name ${NAME}-${machine} --network ${NAME}`)
    .replace(/-p (\d+):/g, "-p 127.0.0.1::")
    .replace("-v jangada:", `-v ${NAME}-${machine}:`)
    .replace("/etc/jangada.secret", secret)
    .replace(" jangada serve ", ` ${NAME} serve `)
    .replace("--node-id 1 ", `--node-id ${machine} `)
    .replace(/10\.0\.0\.(\d)/g, `${NAME}-$1`);
}

it("the README's docker run command joins three machines into one cluster", async () => {
  const [command = "", ...others] = commandsOf(readText("docker/README.md"), "On several machines");
  expect(others).toEqual([]);
  await docker("build", "--tag", NAME, ...baseImage(), ".");
  await docker("network", "create", NAME);
  const secret = join(directory, "secret");
  writeFileSync(secret, randomBytes(32).toString("hex"), { mode: MODE_FOR_ALL });
  const urls: string[] = [];
  for (const machine of MACHINES) {
    await run("sh", ["-c", onMachine(command, machine, secret)], {}, READY_MS_MAX);
    urls.push(`http://${await docker("port", `${NAME}-${machine}`, "8080/tcp")}`);
  }
  for (const url of urls) expect(await waitUntil(() => isReady(url), READY_MS_MAX)).toBe(true);
  const publish = () => fetch(`${urls[0]}/topics/a/messages`, { method: "POST", body: "hello" });
  expect((await publish()).status).toBe(401);
  await docker("exec", `${NAME}-1`, "jangada", "grant", "@everyone", "read,write", "a");
  expect((await publish()).status).toBe(201);
  const history = await (await fetch(`${urls[2]}/topics/a/messages`)).json();
  expect(history).toMatchObject({ messages: [{ payload: "hello" }] });
});
