/** Tests with the real mosquitto_pub that adding the first user turns authentication on. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { jangada } from "./in-process.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { outcomeOf, run, saying, start } from "./support.ts";

it("adding the first user turns authentication on; it stays on after a restart, and a subscriber resumes", async (context) => {
  if (spawnSync("mosquitto_pub", ["--help"]).error) context.skip("mosquitto_pub is not installed here");
  const [mqtt, http] = [String(await freePort()), String(await freePort())];
  const env = { JANGADA_DATA_DIR: emptyFolder() };
  const serve = async (): Promise<ReturnType<typeof start>> => {
    const ofClients = { JANGADA_USER: "a", JANGADA_PASSWORD: "b", JANGADA_TOKEN: "c" };
    const child = start(["--mqtt-port", mqtt, "--http-port", http], { ...env, ...ofClients });
    onTestFinished(() => void child.kill("SIGKILL"));
    await saying(child.stdout, '"msg":"ready"');
    return child;
  };
  const publish = (...flags: string[]): object =>
    spawnSync("mosquitto_pub", ["-p", mqtt, "-t", "a", "-q", "1", ...flags], { encoding: "utf8" });
  const refused = { stderr: expect.stringContaining("Connection Refused") };

  const first = await serve();
  expect(publish("-m", "1")).toMatchObject({ status: 0 });
  expect((await jangada(`doctor --url http://127.0.0.1:${http}`, env)).out).toContain("ok  the node is open");
  expect((await jangada("grant @users read a", env)).notes).toContain("still open");
  const added = await run(["user", "add", "admin"], { env });
  expect(added.stderr).toMatch(/closed now.*\n.*added admin in @admins/);
  const admin = ["-u", "admin", "-P", added.stdout.toString().trimEnd()];
  expect(publish("-m", "no")).toMatchObject(refused);
  expect(publish("-m", "2", ...admin)).toMatchObject({ status: 0 });

  const subscriber = start(["sub", "a", "--from", "earliest", "--count", "3"], env);
  onTestFinished(() => void subscriber.kill("SIGKILL"));
  const heard = outcomeOf(subscriber);
  await saying(subscriber.stdout, "2\n");
  first.kill("SIGKILL");
  await once(first, "exit");
  await serve();
  expect(publish("-m", "no")).toMatchObject(refused);
  expect(publish("-m", "3", ...admin)).toMatchObject({ status: 0 });
  expect((await heard).stdout.toString()).toBe("1\n2\n3\n");
});
