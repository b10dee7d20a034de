/** Checks each way to use `jangada/server` from a project. `OTHER_NODES` lists more Node binaries, space-separated. */
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { readText } from "../../tidy/source.ts";
import { sh, tool } from "./support.ts";

export const NODES = [process.execPath, ...(process.env["OTHER_NODES"]?.split(" ").filter(Boolean) ?? [])];
const README = /```js\n(import \{ startBroker.*?)```/s.exec(readText("README.md"))?.[1] ?? "throw 'none'";
const USE = `const broker = await startBroker({ retentionAge: "1h" });
  const { offset } = await broker.client.publish("a", "hello");
  await broker.close();`;

const FILES = {
  "readme.js": README,
  "required.cjs": `const { startBroker } = require("jangada/server");
    const { Jangada } = require("jangada");
    (async () => { ${USE} console.log(offset, broker.client instanceof Jangada); })();`,
  "typed.ts": `import { type Broker, BrokerError, startBroker } from "jangada/server";
    await using broker: Broker = await startBroker({ logger: console, logLevel: "error", authenticate: async ({ user }) => ({ user }) });
    broker.on("error", (error) => console.error(error instanceof BrokerError, error.code));
    const offset: number = (await broker.client.publish("a", "hello")).offset;
    console.log(offset);
    // @ts-expect-error
    void (() => startBroker({ durability: "maybe" }));
    // @ts-expect-error
    void (() => startBroker({ port: 1883 }));`,
  "plugin.ts": `import Fastify from "fastify";
    import { jangada } from "jangada/fastify";
    // On a busy machine a start can take longer than Fastify's ten seconds.
    const app = Fastify({ pluginTimeout: 0 });
    await app.register(jangada, { retentionAge: "1h" });
    const offset: number = (await app.jangada.publish("a", "hello")).offset;
    console.log(offset);
    await app.close();`,
  "node-test.js": `import assert from "node:assert";
    import test from "node:test";
    import { startBroker } from "jangada/server";
    test("publishes", async () => { ${USE} assert.equal(offset, 0); });`,
  "broker.test.ts": `import { expect, test, vi } from "vitest";
    import { startBroker } from "jangada/server";
    test("publishes", async () => { ${USE} expect(offset).toBe(0); }, 60_000);
    test("publishes with fake timers", async () => { vi.useFakeTimers(); ${USE} expect(offset).toBe(0); }, 60_000);`,
};

export async function expectEmbeddable(project: string): Promise<void> {
  for (const [name, text] of Object.entries(FILES)) writeFileSync(join(project, name), text);
  const borrow = (name: string): void =>
    symlinkSync(join(repositoryRoot(), "node_modules", name), join(project, "node_modules", name));
  const strict = "--strict --exactOptionalPropertyTypes --noUncheckedIndexedAccess --skipLibCheck false";
  await sh(project, `${tool("tsc")} ${strict} --target es2022 --module nodenext typed.ts >&2`);
  borrow("vitest");
  borrow("fastify");
  await sh(project, `${tool("tsc")} --strict --skipLibCheck --target es2022 --module nodenext plugin.ts >&2`);
  for (const node of NODES) {
    // An embedded broker must print nothing to stdout or stderr.
    expect(await sh(project, `'${node}' readme.js 2>&1`)).toBe("");
    for (const file of ["typed.js", "plugin.js"]) expect(await sh(project, `'${node}' ${file}`)).toBe("0");
    expect(await sh(project, `'${node}' --test-reporter=tap node-test.js`)).toContain("# pass 1");
    expect(await sh(project, `'${node}' required.cjs`)).toBe("0 true");
    for (const pool of ["forks", "threads"])
      expect(await sh(project, `NO_COLOR=1 '${node}' ${tool("vitest")} run --pool ${pool}`)).toContain(
        "2 passed",
      );
  }
}
