/** Installs and runs each example of docs/web/clients.md with the page's own commands. Only the ports are changed. */
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect, it, vi } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { launchBrowser, servePage } from "../browser/support.ts";
import { scratch, shell } from "./shell.ts";

const PROGRAMS = ["Python", "Go", "Rust", "Java", "C", "Node-RED"];
const WEB_PAGE = "A web page";
const NOT_RUN = "ESP32";
/** This timeout is long because other examples compile at the same time. */
const PATIENCE = { timeout: 90_000 };

const sections = readText("docs/web/clients.md").split(/^## /m).slice(1);
const titleOf = (section: string): string => section.slice(0, section.indexOf("\n"));

/** Parses a section of the page: a file name, the file's code, an install command and a run command. */
function exampleOf(title: string): { file: string; code: string; commands: readonly string[] } {
  const section = sections.find((each) => titleOf(each) === title)!;
  const [code = "", shell = ""] = [...section.matchAll(/^```\w+\n(.*?)^```/gms)].map((match) => match[1]);
  return { file: /`(.+?)`/.exec(section)![1]!, code, commands: shell.trim().split("\n") };
}

/** Checks that the node stored the example's message, and that the example shows another publisher's message. */
async function expectBothWays(
  { url }: TestNode,
  shown: () => string | Promise<string | null>,
): Promise<void> {
  await vi.waitFor(async () => expect(await shown()).toContain("room/1 hello"), PATIENCE);
  const history = await fetch(`${url}/topics/room%2F1/messages?limit=1`);
  expect(await history.json()).toMatchObject({ messages: [{ payload: "hello" }] });
  await fetch(`${url}/topics/room%2F2/messages`, { method: "POST", body: "<b>100%s</b>" });
  await vi.waitFor(async () => expect(await shown()).toContain("room/2 <b>100%s</b>"), PATIENCE);
}

it("every example in docs/web/clients.md is either run by these tests or marked as not run", () => {
  const otherSections = [
    "Authentication",
    "Keep-alive",
    "Publish order and batching in JavaScript",
    "Generated HTTP clients",
  ];
  const examples = sections.map(titleOf).filter((title) => !otherSections.includes(title));
  expect(examples.sort()).toEqual([...PROGRAMS, WEB_PAGE, NOT_RUN].sort());
  expect(readText("docs/web/clients.md")).toContain(`${NOT_RUN}, which is not run`);
});

it.concurrent.for(PROGRAMS)("%s publishes and subscribes", async (title, context) => {
  const { file, code, commands } = exampleOf(title);
  const node = await startTestNode();
  context.onTestFinished(() => node.close());
  const directory = await scratch(context);
  await mkdir(dirname(join(directory, file)), { recursive: true });
  expect(code).toContain("1883");
  await writeFile(join(directory, file), code.replaceAll("1883", String(node.mqttPort)));
  expect(commands).toHaveLength(2);
  const install = shell(commands[0]!, directory, context);
  expect(await install.ended, install.said()).toBe(0);
  await expectBothWays(node, shell(commands[1]!, directory, context).said);
});

it.concurrent("a web page of another origin publishes and subscribes", async (context) => {
  const { server, origin } = await servePage();
  context.onTestFinished(() => void server.close());
  const node = await startTestNode({ corsOrigins: [origin] });
  context.onTestFinished(() => node.close());
  const browser = await launchBrowser(await scratch(context));
  context.onTestFinished(() => browser.close());
  const page = await browser.newPage();
  await page.goto(origin);
  await page.setContent(exampleOf(WEB_PAGE).code.replaceAll("8080", String(node.httpPort)));
  await expectBothWays(node, () => page.textContent("#messages"));
});
