/** Tests API clients that are generated from a node's /openapi.json with the commands of docs/web/clients.md. */
import { cp, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, it, type TestContext } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { scratch, shell } from "../snippets/shell.ts";

const LOGIN = { user: "ana", password: "a long password" };

/**
 * Generates a client, and runs the manual's example for it against a node without users. Then adds a user, and runs a
 * longer test program from the folder `tour` as that user. The program fails on any unexpected response.
 */
async function generateAndRun(language: string, tour: string, context: TestContext) {
  const node = await startTestNode();
  context.onTestFinished(() => node.close());
  const directory = await scratch(context);
  const run = async (lines: string): Promise<string> => {
    const { said, ended } = shell(`set -e\n${lines}`, directory, context);
    expect(await ended, said()).toBe(0);
    return said();
  };
  const page = readText("docs/web/clients.md").replaceAll("http://127.0.0.1:8080", node.url);
  const section = page.slice(page.indexOf(`### In ${language}\n`));
  const [code = "", commands = ""] = [...section.matchAll(/^```\w+\n(.*?)^```/gms)].map((match) => match[1]);
  await writeFile(join(directory, /`(.+?)`/.exec(section)![1]!), code);
  const said = await run(commands);
  expect(said).toMatch(/\{"celsius": ?21.5\}\n$/);

  const client = new Jangada(node.url, LOGIN);
  context.onTestFinished(() => client.close());
  await new Jangada(node.url).users.create(LOGIN.user, { password: LOGIN.password, groups: ["@admins"] });
  await client.respond("devices/7/echo", (request) => ({ got: request.json() })).ready;
  await cp(join(import.meta.dirname, "tour"), join(directory, "tour"), { recursive: true });
  await run(`${tour} ${node.url} ${LOGIN.user} '${LOGIN.password}'`);
  return { node, directory, said };
}

it.concurrent("openapi-python-client generates a working client that covers every route", async (context) => {
  const { node, directory, said } = await generateAndRun("Python", "venv/bin/python -m tour.tour", context);
  const operations = (await (await fetch(`${node.url}/openapi.json`)).text()).match(/"operationId"/g)!;
  const modules = await readdir(join(directory, "jangada/api"), { recursive: true });
  expect(modules.filter((file) => /(?<!__)\.py$/.test(file))).toHaveLength(operations.length);
  // The generator supports only JSON, forms and bytes. Any other warning means a missing response, field or model.
  const warnings = [...said.matchAll(/^(?:WARNING|Unable|Cannot).*\n+(.*)/gm)].map(([, detail]) => detail);
  expect(new Set(warnings)).toEqual(
    new Set(["text/plain", "*/*", "application/x-ndjson"].map((type) => `Unsupported content type ${type}`)),
  );
});

it.concurrent("oapi-codegen generates a working client without warnings", async (context) => {
  const { said } = await generateAndRun("Go", "go run ./tour", context);
  expect(said).not.toMatch(/warning/i);
});
