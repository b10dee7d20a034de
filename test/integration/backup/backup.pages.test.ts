/** Runs the commands of docs/storage/backup.md in order, on free ports. Only the commands with pipes run as separate processes. */
import { exec } from "node:child_process";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { quoted } from "../../../common/format.ts";
import { freePort } from "../../../load/lib/support.ts";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";
import type { TestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { PROGRAM } from "../cli/support.ts";
import { commandsIn } from "../docs/doc-commands.ts";
import { history, nodeIn, publish, SMALL, said } from "./support.ts";

const PORTS = ["1883", "1884", "1885", "7001", "7002", "7003", "8080", "8081", "8082"];
/** The page's commands, except those for the .deb and Docker Compose, which tests in test/external/deploy run. */
const COMMANDS = commandsIn(readText("docs/storage/backup.md")).filter(
  ({ text }) => !/^(sudo|docker compose) /.test(text),
);

class Operator {
  readonly ports = new Map<string, string>();
  readonly typed = new Set<string>();
  readonly #dir = emptyFolder();
  #starts: Promise<TestNode>[] = [];
  readonly #exported: Record<string, string> = {};

  async type(command: string): Promise<void> {
    this.typed.add(command);
    const line = command
      .replace(/\b\d{4}\b/g, (port) => this.ports.get(port) ?? port)
      .replace(/data\/|monday|backups|cluster\.secret/g, (name) => `${this.#dir}/${name}`)
      .replace("$CLUSTER", this.#exported["CLUSTER"] ?? "");
    const [, name, value] = /^export (\w+)=(.*)$/.exec(line) ?? [];
    if (name !== undefined) this.#exported[name] = value!;
    else if (line.startsWith("(umask")) await promisify(exec)(line);
    else if (line.startsWith("npx jangada serve")) {
      const environment = {
        ...this.#exported,
        JANGADA_HTTP_PORT: this.ports.get("8080"),
        JANGADA_MQTT_PORT: "0",
      };
      const config = loadConfig({
        argv: line.split(" ").slice(3),
        environment,
        readFile: () => "",
      }) as ServeConfig;
      this.#starts.push(nodeIn(config.dataDir, { ...config, ...SMALL }));
    } else {
      await Promise.all(this.#starts);
      const env = {
        ...this.#exported,
        PATH: process.env["PATH"] ?? "",
        JANGADA_URL: `http://127.0.0.1:${this.ports.get("8080")}`,
      };
      const program = `${quoted(process.execPath)} ${quoted(PROGRAM)}`;
      if (line.includes("|")) await promisify(exec)(line.replace("npx jangada", program), { env });
      else await said(line.replace("npx jangada ", ""), env);
    }
  }

  /** Runs the commands of these sections of the page, and returns the nodes that are running afterwards. */
  async follow(...sections: string[]): Promise<TestNode[]> {
    for (const { section, text } of COMMANDS) if (sections.includes(section)) await this.type(text);
    return await Promise.all(this.#starts);
  }

  takeLastStart(): Promise<TestNode> | undefined {
    return this.#starts.pop();
  }

  async stopAll(): Promise<void> {
    await Promise.all(this.#starts.splice(0).map(async (node) => (await node).stop()));
  }
}

it("the documented commands back up a node, restore it as one or three nodes, and recover a cluster from one survivor", async () => {
  const operator = new Operator();
  for (const port of PORTS) operator.ports.set(port, String(await freePort()));
  await operator.type("npx jangada serve --data-dir data/first");
  const { url } = (await operator.follow())[0]!;
  const messages = [`${await publish(url, "saved")} saved`];
  const expectAt = async (count: number, nodes: TestNode[]): Promise<void> =>
    expect(await Promise.all(nodes.map((node) => history(node.url)))).toEqual(Array(count).fill(messages));
  await operator.follow("Taking a backup", "Scheduled backups");
  await operator.stopAll();
  await expectAt(1, await operator.follow("Restoring one node"));
  await operator.stopAll();
  await expectAt(3, await operator.follow("Restoring a cluster"));
  messages.push(`${await publish(url, "later")} later`);
  await operator.stopAll();
  await expectAt(1, await operator.follow("Choosing the survivor", "Recovering"));
  await operator.type(COMMANDS.find(({ text }) => text.includes("--node-id 2"))!.text);
  await expect(operator.takeLastStart()).rejects.toThrow(
    "jangada recover has made a new cluster without this node",
  );
  await expectAt(3, await operator.follow("Growing back to three"));
  expect(COMMANDS.filter(({ text }) => !operator.typed.has(text))).toEqual([]);
  await operator.stopAll();
});
