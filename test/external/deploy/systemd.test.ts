/** The commands of the recipe for systemd, as they are written, on a machine that is a container with systemd as its first process. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { parse } from "yaml";
import { run } from "../../../load/campaigns/compose/engine.js";
import { waitUntil } from "../../../load/lib/support.js";
import { commandsOf } from "../../integration/docs/doc-commands.js";
import { readText } from "../../tidy/source.js";
import { askForAll, baseImage, clear, docker, isServing, uniqueName, watching } from "./engine.js";

const NAME = uniqueName();
const CLONE = "/root/jangada";
const READY_MS_MAX = 60_000;
const CGROUPS = "/sys/fs/cgroup";

const type = (command: string): Promise<string> =>
  docker("exec", "--workdir", CLONE, NAME, "sh", "-c", command);

const MESSAGES = "/topics/a/messages";

/** The node answers on its own machine alone. */
const ask = (path: string, options?: RequestInit): Promise<string> =>
  docker("exec", NAME, "node", "--eval", askForAll(`http://127.0.0.1:8080${path}`, options));

const isReady = (): Promise<boolean> => isServing(ask("/readyz"));

const mainProcess = (): Promise<string> => type("systemctl show jangada --property MainPID --value");

beforeAll(async () => {
  const file = ["--file", "test/external/deploy/systemd.Dockerfile"];
  await docker("build", "--tag", NAME, ...baseImage(), ...file, "test/external/deploy");
  // What systemd wants of an engine: https://systemd.io/CONTAINER_INTERFACE
  const host = ["--privileged", "--cgroupns", "host", "--volume", `${CGROUPS}:${CGROUPS}:rw`];
  await docker("run", "--detach", "--name", NAME, ...host, "--tmpfs", "/run", "--tmpfs", "/tmp", NAME);
  await docker("exec", NAME, "mkdir", CLONE);
  const clone = `git ls-files -z | tar --create --null --files-from=- | docker cp - ${NAME}:${CLONE}`;
  await run("sh", ["-c", clone], {}, READY_MS_MAX);
});

afterAll(() => clear(["rm", "--force", "--volumes", NAME], ["rmi", NAME]));

describe("a machine with systemd", () => {
  it("runs the node after the recipe's commands, which end with its first words", async () => {
    const commands = commandsOf(readText("docs/deploying.md"), "systemd");
    expect(commands).toHaveLength(5);
    const words: string[] = [];
    for (const command of commands) {
      if (command.startsWith("journalctl")) expect(await waitUntil(isReady, READY_MS_MAX)).toBe(true);
      words.push(await type(command));
    }
    expect(words.at(-1)).toContain('"msg":"ready"');
    expect(await ask(MESSAGES, { method: "POST", body: "kept" })).toMatch(/^201/);
    const [status = "", ...others] = watching("node");
    expect(others).toEqual([]);
    expect(await type(status)).toContain("leader");
  });

  it("starts it again after kill -9, with what was acknowledged", async () => {
    const killed = await mainProcess();
    await type(`kill -9 ${killed}`);
    const isBack = async (): Promise<boolean> => (await mainProcess()) !== killed && (await isReady());
    expect(await waitUntil(isBack, READY_MS_MAX)).toBe(true);
    expect(await ask(MESSAGES)).toContain("kept");
  });

  it("reloads it without a restart", async () => {
    const before = await mainProcess();
    await type("systemctl reload jangada");
    const hasSaid = async (): Promise<boolean> => (await type("journalctl -u jangada")).includes("SIGHUP");
    expect(await waitUntil(hasSaid, READY_MS_MAX)).toBe(true);
    expect(await mainProcess()).toBe(before);
  });

  it("hands it the cluster's secret, which only root can read", async () => {
    const page = readText("docs/deploying.md");
    const [, credential] = /`(LoadCredential=[^`]+)`/.exec(page) ?? [];
    const [, setting] = /`(cluster-secret-file: [^`]+)`/.exec(page) ?? [];
    const settings = /```yaml\n([\s\S]*?)```/.exec(page)?.[1] ?? "";
    const others = settings.replace(/^initial-cluster: .*$/m, "initial-cluster: 1=127.0.0.1:7001");
    const file = others.replace(/^cluster-secret-file: .*$/m, setting ?? "");
    expect(parse(file)).toMatchObject({ "cluster-secret-file": "/run/credentials/jangada.service/secret" });
    await type("systemctl stop jangada && rm --recursive /var/lib/private/jangada");
    await type("umask 077 && od -An -tx1 -N32 /dev/urandom | tr -d ' \\n' > /etc/jangada.secret");
    await type(`echo '${file}' > /etc/jangada.yaml`);
    await type(
      `mkdir /etc/systemd/system/jangada.service.d && cd /etc/systemd/system/jangada.service.d && printf '[Service]\\n${credential}\\n' > secret.conf`,
    );
    await type("systemctl daemon-reload && systemctl start jangada");
    expect(await waitUntil(isReady, READY_MS_MAX)).toBe(true);
  });
});
