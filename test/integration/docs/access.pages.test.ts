/** Runs the commands of docs/security/access.md in order, in one shell, against a real node. */
import { execFile, execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { jangada } from "../cli/in-process.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { PROGRAM } from "../cli/support.ts";
import { commandsIn } from "./doc-commands.ts";

const PAGE = readText("docs/security/access.md");
const OF_MOSQUITTO = commandsIn(readText("docs/devices/mosquitto.md")).filter(({ text }) =>
  text.includes("access import"),
);

it("the commands of docs/security/access.md work as documented", async (context) => {
  for (const program of ["mosquitto_pub", "mosquitto_passwd", "curl"])
    if (spawnSync(program, ["--help"]).error) context.skip(`${program} is not installed here`);
  const cwd = emptyFolder();
  const { url, mqttPort, dataDir, stop } = await startTestNode({ dataDir: join(cwd, "data") });
  onTestFinished(stop);
  mkdirSync(join(cwd, "mosquitto"));
  execFileSync("mosquitto_passwd", ["-c", "-b", "mosquitto/passwd", "old", "as before"], { cwd });
  writeFileSync(join(cwd, "mosquitto/acl"), "\ufeffuser old\r\ntopic read orders/#\r\n", "utf16le");
  const lines = [...commandsIn(PAGE), ...OF_MOSQUITTO].map(({ text }) =>
    text
      .replace("npx jangada", `${quoted(process.execPath)} ${quoted(PROGRAM)}`)
      .replace("mosquitto_pub", `mosquitto_pub -p ${mqttPort}`)
      .replace("http://127.0.0.1:8080", url),
  );
  const { PATH, NODE_COMPILE_CACHE } = process.env;
  const env = { PATH, NODE_COMPILE_CACHE, JANGADA_URL: url };
  const shell = promisify(execFile)("sh", ["-ec", lines.join("\n")], { cwd, env });
  shell.child.stdin?.end("\ufeff pão de açúcar\r\n");
  const { stdout, stderr } = await shell;
  expect(stdout).toMatch(
    /\ntwo coconuts\n.*jangada_connections.*\nrefused: the deny rule for billing .*\nremoved the deny rule .*\nrefused: .*coconut 3\.50.*\nnothing to change\nimported 1 user and 1 grant\n$/s,
  );
  expect(stderr).not.toContain("warning");
  expect((await fetch(`${url}/topics/prices/messages`)).status).toBe(401);
  const old = { JANGADA_URL: url, JANGADA_USER: "old", JANGADA_PASSWORD: "as before" };
  expect((await jangada("topics ls", old)).out).toMatch(/^orders\/1\t1 message.*\n$/);

  const file = join(cwd, "example.yaml");
  writeFileSync(file, /```yaml\n(.*?)```/s.exec(PAGE)?.[1] ?? "");
  await jangada(`access apply ${quoted(file)}`, { JANGADA_DATA_DIR: dataDir });
  const admin = { JANGADA_URL: url, JANGADA_USER: "admin", JANGADA_PASSWORD: " pão de açúcar" };
  expect((await jangada("user ls", admin)).out).toBe("admin\tpassword\t@admins\ndev-17\tblocked\t@devices\n");
});
