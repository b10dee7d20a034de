/**
 * Tests the chat with a Python client, a terminal and a web page, each connected to a different node of a cluster. The
 * terminal client runs in a pseudo-terminal, which `script` provides.
 */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { builtFile, findProgram, repositoryRoot } from "../../../load/lib/paths.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { freePort, removeDirectory, temporaryDirectory, waitUntil } from "../../../load/lib/support.ts";
import { browserForSuite, PATIENCE } from "./support.ts";

const ROOM = "sala";
const directory = temporaryDirectory("chat");
let nodes: Server[];
const browser = browserForSuite();
let page: Page;
let terminal: Child;
let python: Child;
/** The output of the terminal client and the Python client so far. */
const shown = { terminal: "", python: "" };

beforeAll(async () => {
  const peers = [await freePort(), await freePort(), await freePort()];
  const cluster = peers.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(",");
  nodes = await Promise.all(
    [1, 2, 3].map((id) => {
      const flags = ["--initial-cluster", cluster, "--node-id", String(id)];
      return startServer({ dataDir: join(directory, String(id)), flags });
    }),
  );
  const [one, two, three] = nodes as [Server, Server, Server];
  const mqtt = ({ mqtt: { host, port } }: Server): string => `${host}:${port}`;

  python = await Child.start("python3", [
    ...["-u", join(repositoryRoot(), "clients", "chat", "chat.py"), ROOM, "py"],
    ...[one, two].map(mqtt),
  ]);
  python.onLine((line) => {
    shown.python += `${line}\n`;
  });
  const urls = [two, three].map((node) => `mqtt://${mqtt(node)}`).join(",");
  const command = `${process.execPath} ${builtFile("jangada.js")} chat ${ROOM} --name ana --mqtt ${urls} --url http://127.0.0.1:${two.http.port}`;
  terminal = await Child.start(findProgram("script") ?? "script", ["-qfec", command, "/dev/null"]);
  terminal.onLine((line) => {
    shown.terminal += `${line}\n`;
  });
  page = await browser().newPage();
  await page.goto(`http://127.0.0.1:${three.http.port}/chat#${ROOM}`);
  await page.getByLabel("Who are you?").fill("bia");
  await page.getByRole("button", { name: "Come in" }).click();
});
afterAll(async () => {
  for (const child of [terminal, python]) await child?.stop("SIGKILL");
  for (const { child } of nodes ?? []) await child.stop("SIGKILL");
  removeDirectory(directory);
});

/** Waits until all three clients have shown the line, and otherwise fails with the names of those that have not. */
async function allHear(line: string): Promise<void> {
  const deaf = async (): Promise<string[]> => {
    const onPage = (await page.getByRole("log").textContent()) ?? "";
    // The terminal's own line is its prompt, a cursor movement and the typed text.
    const terminalText = stripVTControlCharacters(shown.terminal).replaceAll("ana> ", "ana: ");
    const heard = { ...shown, terminal: terminalText, page: onPage };
    return Object.entries(heard).flatMap(([who, text]) => (text.includes(line) ? [] : [who]));
  };
  await waitUntil(async () => (await deaf()).length === 0, 30_000);
  expect(await deaf(), `who has not heard "${line}"`).toEqual([]);
}

const topicOf = (rest: string): string => {
  const [, , three] = nodes as [Server, Server, Server];
  return `http://127.0.0.1:${three.http.port}/topics/${encodeURIComponent(`chat/${ROOM}/${rest}`)}`;
};

/** Publishes over HTTP to a subtopic of the chat room, bypassing the chat clients. */
async function publish(rest: string, body: string, query = ""): Promise<void> {
  const answer = await fetch(`${topicOf(rest)}/messages${query}`, { method: "POST", body });
  expect(answer.ok).toBe(true);
}

async function sayOnPage(text: string): Promise<void> {
  await page.getByLabel("Say").fill(text);
  await page.getByLabel("Say").press("Enter");
}

it("the prerequisites paho-mqtt 2 and script are installed", () => {
  expect(
    execFileSync("python3", ["-c", "import paho.mqtt; print(paho.mqtt.__version__)"]).toString(),
  ).toMatch(/^2\./);
  expect(findProgram("script")).not.toBeNull();
});

it("the Python, terminal and web clients exchange messages, before and after a node is killed", async () => {
  await expect
    .poll(() => page.locator(".state").textContent(), { timeout: 30_000 })
    .toBe("here: ana, bia, py");
  python.write("oi de python");
  await allHear("py: oi de python");
  terminal.write("oi do terminal");
  await allHear("ana: oi do terminal");
  await sayOnPage("oi da página");
  await allHear("bia: oi da página");

  // A malformed message must not stop any client, and terminal escape sequences must be stripped.
  await publish("said", "no JSON");
  await publish("said", JSON.stringify({ id: "red", from: "eva", text: "\u001b[31mred" }));
  await allHear("[31mred");
  expect(shown.python).toContain("eva:  [31mred");
  expect(shown.terminal).toContain("eva:  [31mred");

  // The Python client is connected to this node.
  await nodes[0]?.child.stop("SIGKILL");
  await sayOnPage("ainda aqui?");
  await allHear("bia: ainda aqui?");
  python.write("sim, em outro nó");
  await allHear("py: sim, em outro nó");
  terminal.write("também");
  await allHear("ana: também");
  await page.screenshot({ path: join(repositoryRoot(), "test-output", "chat.png") });
});

it("a message that is delivered twice is shown once on the page", async () => {
  const twice = JSON.stringify({ id: "twice", from: "eva", text: "twice" });
  await publish("said", twice);
  await publish("said", twice);
  await publish("said", JSON.stringify({ id: "then", from: "eva", text: "then" }));
  await allHear("eva: then");
  expect(await page.getByRole("listitem").filter({ hasText: "eva: twice" }).count()).toBe(1);
});

it("after the chat topic is deleted, the clients still receive new messages", async () => {
  expect((await fetch(topicOf("said"), { method: "DELETE" })).ok).toBe(true);
  await publish("said", JSON.stringify({ id: "again", from: "eva", text: "again" }));
  await allHear("eva: again");
});

it("a user whose presence message expires is removed from the list of users", async () => {
  const state = page.locator(".state");
  await publish("here/tab", "here 2", "?retain=true&expires=2");
  await expect.poll(() => state.textContent(), { timeout: 10_000 }).toContain("tab");
  await expect.poll(() => state.textContent(), { timeout: 10_000 }).not.toContain("tab");
});

it("eight chat tabs share two connections and appear as one user, and each shows the last 100 messages as plain text", async () => {
  const node = new URL(page.url()).origin;
  const lines = Array.from({ length: 120 }, (_, id) =>
    JSON.stringify({ id: `${id}`, from: "<b>eva", text: `<i>${id}` }),
  );
  const headers = { "content-type": "application/x-ndjson" };
  await fetch(`${node}/topics/chat%2Ffull%2Fsaid/messages`, {
    method: "POST",
    headers,
    body: lines.join("\n"),
  });
  await fetch(`${node}/topics/chat%2Ffull%2Fhere%2F%3Cu%3E/messages?retain=true`, {
    method: "POST",
    body: "here",
  });
  const tabs: Page[] = [];
  while (tabs.length < 8) {
    const tab = await browser().newPage();
    tabs.push(tab);
    await tab.goto(`${node}/chat#full`);
    await expect.poll(() => tab.locator(".state").textContent(), PATIENCE).toBe("here: <u>, bia");
    await expect.poll(() => tab.getByRole("listitem").count(), PATIENCE).toBe(100);
    expect(await tab.getByRole("listitem").first().textContent()).toBe("<b>eva: <i>20");
  }
  const { clients } = (await (await fetch(`${node}/clients`)).json()) as {
    clients: { subscriptions: string[] }[];
  };
  expect(clients.filter(({ subscriptions }) => subscriptions[0]?.startsWith("chat/full/"))).toHaveLength(2);

  // The first tab holds the shared connections, so another tab must take them over.
  await tabs.shift()?.close();
  await tabs[0]?.getByLabel("Say").fill("still here");
  await tabs[0]?.getByLabel("Say").press("Enter");
  for (const tab of tabs) {
    await expect.poll(() => tab.getByRole("listitem").last().textContent(), PATIENCE).toBe("bia: still here");
    await tab.close();
  }
  const own = `${node}/topics/chat%2Ffull%2Fhere%2Fbia`;
  await expect.poll(async () => (await fetch(`${own}/retained`)).status, PATIENCE).toBe(404);
  const { messages } = (await (await fetch(`${own}/messages`)).json()) as { messages: { payload: string }[] };
  expect(messages.map(({ payload }) => payload !== "")).toEqual([true, false]);
});

it("a room name with invalid percent-encoding is shown literally, also after a reload", async () => {
  await page.evaluate("location.hash = '#50%25%'");
  await expect.poll(() => page.getByRole("heading").textContent()).toBe("50%25%");
  await page.reload();
  await expect.poll(() => page.getByRole("heading").textContent()).toBe("50%25%");
});
