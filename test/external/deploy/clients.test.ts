/** Installs the JavaScript client and the Python chat's dependencies with the commands of their READMEs. */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.ts";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";

const COMMAND_MS_MAX = 300_000;
const PATIENCE_MS = 30_000;
const SPEAK_EVERY_MS = 500;

const directory = temporaryDirectory("clients");
let node: Server;
beforeAll(async () => {
  node = await startServer({ dataDir: join(directory, "node") });
});
afterAll(async () => {
  await node.child.stop("SIGTERM");
  removeDirectory(directory);
});

/** Once the README names the published package, release/rehearsal.test.ts runs its command, and these are run here. */
const FROM_A_CLONE = ["npm pack ./clients/js", "npm install ../jangada/jangada-client-*.tgz"];
const isPublished = existsSync(join(repositoryRoot(), "packaging/names.json"));

it("the JavaScript client installs as its README says, and the example receives its own message", async () => {
  const page = readText("clients/js/README.md");
  const [pack = "", install = "", ...others] = isPublished ? FROM_A_CLONE : commandsOf(page, "Install");
  expect(others).toEqual([]);
  const project = join(directory, "project");
  mkdirSync(project);
  // The README has the clone next to the project. Pack into the temporary folder instead, so that the clone stays unchanged.
  await run("sh", ["-c", `${pack} --pack-destination ${directory}`], {}, COMMAND_MS_MAX);
  const command = install.replace("../jangada/", "../");
  await run("sh", ["-c", `cd ${project} && npm init --yes && ${command}`], {}, COMMAND_MS_MAX);
  const [, sample = ""] = /```js\n([\s\S]*?)```/.exec(page) ?? [];
  writeFileSync(
    join(project, "sample.mjs"),
    sample.replace(/\[("http[^\]]*)\]/, `"http://127.0.0.1:${node.http.port}"`),
  );
  const reader = await Child.start(process.execPath, ["sample.mjs"], { cwd: project });
  const line = await reader.waitForLine((said) => said, PATIENCE_MS, "the sample prints what it published");
  await reader.stop("SIGKILL");
  expect(line).toBe("readings/1 { celsius: 21 }");
});

it("the Python chat installs as its README says, and receives its own message", async () => {
  const [install = "", chat = ""] = commandsOf(readText("clients/chat/README.md"), "Chat").filter((text) =>
    /^(pip|python3) /.test(text),
  );
  const python = join(directory, "python");
  await run("python3", ["-m", "venv", python], {}, COMMAND_MS_MAX);
  const env = { PATH: `${join(python, "bin")}:${process.env["PATH"]}` };
  await run("sh", ["-c", install], env, COMMAND_MS_MAX);
  const command = `exec ${chat.replace(/127\.0\.0\.1:\d+/, `127.0.0.1:${node.mqtt.port}`)}`;
  const talker = await Child.start("sh", ["-c", command], { cwd: repositoryRoot(), env });
  // Repeat the message, because the chat does not receive one that it sends before it is connected.
  const speaking = setInterval(() => talker.write("oi"), SPEAK_EVERY_MS);
  const line = await talker.waitForLine((said) => said, PATIENCE_MS, "what was said comes back");
  clearInterval(speaking);
  await talker.stop("SIGKILL");
  expect(line).toBe("py: oi");
});
