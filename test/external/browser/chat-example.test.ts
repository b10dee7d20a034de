/** Runs clients/examples/chat with its three nodes, and uses it in Chromium as several people would. */
import { randomBytes } from "node:crypto";
import type { Page, Request } from "playwright-core";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { BAD_LOGIN } from "../../integration/access/login-stage.ts";
import { run } from "../../integration/cli/in-process.ts";
import { Admin } from "../../integration/clients/closed-node.ts";
import { mqttAt } from "../../integration/tls/support.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { readText } from "../../tidy/source.ts";
import { brokenRules, browserForTest, newPage, PATIENCE, PHONE, pixelsTooWide } from "./support.ts";

const MARKUP = `<img src=x onerror="document.title='run'"> & <b>açaí</b>`;

/** Starts the example. `nodes` maps each node's URL to its process id. */
async function start(env: Record<string, string> = {}) {
  const app = await Child.start(process.execPath, ["clients/examples/start.js", "chat"], {
    env: { PORT: String(await freePort()), ...env },
    cwd: repositoryRoot(),
    endsItsChildren: true,
  });
  onTestFinished(async () => void (await app.stop()));
  const printed = (pattern: RegExp): Promise<string[]> =>
    app.waitForLine((line) => pattern.exec(line)?.slice(1), 120_000, String(pattern));
  const [[site], ...members] = await Promise.all([
    printed(/^Open (.+)/),
    ...[1, 2, 3].map((id) => printed(new RegExp(`^Node ${id} runs at (.+) with the process id (\\d+)`))),
  ]);
  return { site: site!, nodes: new Map(members.map(([url, pid]) => [url!, Number(pid)])) };
}

const urlOf = ({ http }: ClusterNode): string => `http://${http.host}:${http.port}`;

/** Starts the example on a cluster that the test can restart, by following the steps in its README. */
async function startOnOwnCluster() {
  const port = await freePort();
  const site = `http://localhost:${port}`;
  const testbed = new LoopbackTestbed(testDirectory("chat"));
  const cluster = await autoClose(Cluster.start({ size: 3, testbed, flags: ["--cors-origins", site] }));
  const admin = await Admin.close(urlOf(cluster.node(1)));
  const backEnd = await admin.addUser("backend");
  const key = randomBytes(32).toString("hex");
  const command = /"(issuer add chat .*)"/.exec(readText("clients/examples/start.js"))![1]!;
  const { user, password } = admin.account;
  const login = { JANGADA_URL: admin.url, JANGADA_USER: user, JANGADA_PASSWORD: password };
  expect(await run(command.split(" "), { env: login, input: key })).toMatchObject({ code: 0 });
  const app = await Child.start(process.execPath, ["clients/examples/chat/server.js"], {
    cwd: repositoryRoot(),
    env: {
      PORT: String(port),
      JANGADA_URL: cluster.nodes.map(urlOf).join(),
      JANGADA_USER: backEnd.user,
      JANGADA_PASSWORD: backEnd.password,
      TOKEN_KEY: key,
      // No token expires during the test, so only a revocation can end one.
      TOKEN_SECONDS: "3600",
    },
  });
  onTestFinished(async () => void (await app.stop()));
  await app.waitForLine((line) => /^Open /.exec(line) ?? undefined, 120_000, "the app's address");
  return { site, cluster };
}

/** One person's tab, with the requests that it has sent. */
class Tab {
  readonly page: Page;
  readonly requests: Request[] = [];
  readonly openStreams = new Set<Request>();

  constructor(page: Page) {
    this.page = page;
    const errors: Error[] = [];
    page.on("pageerror", (error) => errors.push(error));
    onTestFinished(() => expect(errors).toEqual([]));
    page.on("request", (request) => {
      this.requests.push(request);
      if (new URL(request.url()).pathname === "/stream" && request.method() === "GET")
        this.openStreams.add(request);
    });
    page.on("requestfinished", (request) => this.openStreams.delete(request));
    page.on("requestfailed", (request) => this.openStreams.delete(request));
  }

  static async logIn(site: string, user: string): Promise<Tab> {
    const tab = new Tab((await newPage(await browserForTest())).page);
    await tab.page.goto(site);
    await tab.page.getByRole("button", { name: `Log in as ${user}` }).click();
    await tab.status().toBe(`Connected as ${user}.`);
    return tab;
  }

  status() {
    return expect.poll(() => this.page.textContent("#status"), PATIENCE);
  }

  messages(room: string) {
    return expect.poll(() => this.page.locator(`#${room} li`).allTextContents(), PATIENCE);
  }

  async press(room: string, name: string): Promise<void> {
    const button = this.page.locator(`#${room}`).getByRole("button", { name });
    await button.click();
    await button.waitFor({ state: "hidden" });
  }

  async write(room: string, text: string): Promise<void> {
    const input = this.page.locator(`#${room} input`);
    await input.fill(text);
    await input.press("Enter");
    await expect.poll(() => input.inputValue(), PATIENCE).toBe("");
  }

  /** Waits until the tab has exactly one stream, and returns its node and its `Authorization` header. */
  async stream() {
    await expect.poll(() => this.openStreams.size, PATIENCE).toBe(1);
    const [request] = this.openStreams;
    const authorization = (await request!.headerValue("authorization"))!;
    return { node: new URL(request!.url()).origin, headers: { authorization } };
  }
}

it("the chat keeps rooms private and authors verified, and loses nothing across joining, leaving and a killed node", async () => {
  const { site, nodes } = await start();
  const [ana, bia] = [await Tab.logIn(site, "Ana"), await Tab.logIn(site, "Bia")];
  for (const room of ["general", "sailing", "surprise"]) await bia.press(room, "Join");
  await bia.write("surprise", "a cake for Ana");
  await bia.write("sailing", "before Ana joined");
  await ana.press("general", "Join");
  await ana.write("general", MARKUP);
  const general = [`Ana: ${MARKUP}`];
  await bia.messages("general").toEqual(general);

  // Ana is not invited to the surprise, and neither the back end nor a node lets her in.
  expect(await ana.page.locator("h2").allTextContents()).toEqual(["general", "sailing"]);
  const join = { action: "join", room: "surprise" };
  expect((await ana.page.request.post(`${site}/token`, { form: join })).status()).toBe(403);
  const statusFor = async (tab: Tab, room: string, body?: string): Promise<number> => {
    const { node, headers } = await tab.stream();
    const request = body === undefined ? { headers } : { headers, method: "POST", body };
    return (await fetch(`${node}/topic/messages?topic=rooms/${room}`, request)).status;
  };
  expect([await statusFor(ana, "surprise"), await statusFor(ana, "surprise", "hi")]).toEqual([403, 403]);

  // Bia bypasses the page, and names Ana as the author in her payload.
  const forged = { user: "Ana", publisher: { user: "Ana" }, text: "I owe Bia lunch" };
  for (const payload of [JSON.stringify(forged), "Ana: not JSON"]) await statusFor(bia, "general", payload);
  general.push("Bia: I owe Bia lunch", "Bia: (unreadable)");
  await ana.messages("general").toEqual(general);

  /** Has Bia write to the general room while Ana's stream reconnects, by holding back its new request. */
  const pressWhileBiaWrites = async (name: "Join" | "Leave"): Promise<void> => {
    let release = (): void => {};
    const written = new Promise<void>((resolve) => {
      release = resolve;
    });
    await ana.page.route("**/stream?*", (route) => written.then(() => route.continue()), {
      times: 1,
    });
    await Promise.all([ana.page.waitForRequest("**/stream?*"), ana.press("sailing", name)]);
    await bia.write("general", `during ${name}`);
    await bia.write("sailing", `during ${name}`);
    release();
    general.push(`Bia: during ${name}`);
    await ana.messages("general").toEqual(general);
  };
  await pressWhileBiaWrites("Join");
  await ana.write("sailing", "ahoy");
  await ana.messages("sailing").toEqual(["Bia: before Ana joined", "Bia: during Join", "Ana: ahoy"]);
  await pressWhileBiaWrites("Leave");
  await ana.messages("sailing").toEqual([]);
  expect(await statusFor(ana, "sailing")).toBe(403);

  const { node } = await ana.stream();
  process.kill(nodes.get(node)!, "SIGKILL");
  await bia.write("general", "after the crash");
  await ana.write("general", "still here");
  general.push("Bia: after the crash", "Ana: still here");
  for (const tab of [ana, bia]) {
    await tab.messages("general").toEqual(general);
    expect((await tab.stream()).node).not.toBe(node);
  }

  // No message went through the back end: it got only the login and the requests for tokens.
  const posts = bia.requests.filter(
    (request) => request.method() === "POST" && request.url().startsWith(site),
  );
  expect(new Set(posts.map((request) => request.url()))).toEqual(new Set([`${site}/login`, `${site}/token`]));
  await ana.page.reload();
  await ana.messages("general").toEqual(general);
  expect(await ana.page.locator("li *").count()).toBe(0);
  await ana.page.setViewportSize(PHONE);
  expect([await pixelsTooWide(ana.page), await brokenRules(ana.page)]).toEqual([0, []]);
});

it("a second tab of the chat follows a join in the first when its token expires", async () => {
  const { site } = await start({ TOKEN_SECONDS: "5" });
  const first = await Tab.logIn(site, "Ana");
  const second = new Tab((await newPage(first.page.context())).page);
  await second.page.goto(site);
  await second.status().toBe("Connected as Ana.");
  await first.press("general", "Join");
  await first.write("general", "hello");
  await second.messages("general").toEqual(["Ana: hello"]);
});

it("a logout ends a second tab of the chat, although its token has not expired", async () => {
  const { site } = await start({ TOKEN_SECONDS: "3600" });
  const first = await Tab.logIn(site, "Ana");
  await first.press("general", "Join");
  await first.write("general", "hello");
  const second = new Tab((await newPage(first.page.context())).page);
  await second.page.goto(site);
  await second.messages("general").toEqual(["Ana: hello"]);

  await first.page.getByRole("button", { name: "Log out" }).click();
  for (const tab of [first, second]) {
    await tab.status().toBe("Log in first.");
    expect(await tab.page.locator("section").count()).toBe(0);
  }
  await expect.poll(() => second.openStreams.size, PATIENCE).toBe(0);

  await second.page.getByRole("button", { name: "Log in as Bia" }).click();
  await second.press("general", "Join");
  await second.write("general", "hi");
  await second.messages("general").toEqual(["Ana: hello", "Bia: hi"]);
});

it("a removed member's old token is useless, and her page keeps her other room, also after all nodes restart", async () => {
  const { site, cluster } = await startOnOwnCluster();
  const [ana, bia] = [await Tab.logIn(site, "Ana"), await Tab.logIn(site, "Bia")];
  for (const tab of [ana, bia]) for (const room of ["general", "sailing"]) await tab.press(room, "Join");
  const form = { action: "remove", room: "sailing", guest: "Bia" };
  expect((await ana.page.request.post(`${site}/token`, { form })).status()).toBe(403);

  // Ana's script keeps a token, and opens a stream and an MQTT connection at every node.
  const { token } = await (await ana.page.request.post(`${site}/token`)).json();
  const headers = { authorization: `Bearer ${token}` };
  const messagesAt = (node: ClusterNode): string => `${urlOf(node)}/topic/messages?topic=rooms/sailing`;
  const streamAt = (node: ClusterNode) =>
    autoClose(StreamClient.open(`${urlOf(node)}/stream?topic=rooms/sailing`, headers));
  const connectAt = ({ mqtt }: ClusterNode) =>
    mqttAt(`mqtt://${mqtt.host}:${mqtt.port}`, { username: "Ana", password: token });
  const scripts = await Promise.all(
    cluster.nodes.map(async (node) => {
      const [stream, device] = [await streamAt(node), await connectAt(node)];
      const received: string[] = [];
      device.on("message", (_topic, payload) => received.push(String(payload)));
      await device.subscribeAsync("rooms/sailing", { qos: 1 });
      return { stream, device, received };
    }),
  );
  const schedule = { method: "POST", headers, body: "again" };
  expect((await fetch(`${messagesAt(cluster.node(1))}&every=1s&key=k`, schedule)).status).toBe(403);
  await bia.write("sailing", "before");
  for (const { stream, received } of scripts)
    await expect.poll(() => [stream.data.length, received.length], PATIENCE).toEqual([1, 1]);

  // Both keep writing to the other room while Bia removes Ana. She does that in a second tab.
  const biaAgain = new Tab((await newPage(bia.page.context())).page);
  await biaAgain.page.goto(site);
  const general: string[] = [];
  const converse = async (): Promise<void> => {
    for (const [name, tab] of Object.entries({ Ana: ana, Bia: bia })) {
      await tab.write("general", String(general.length));
      general.push(`${name}: ${general.length}`);
    }
  };
  const remove = async (): Promise<void> => {
    await biaAgain.press("sailing", "Remove Ana");
    await biaAgain.write("sailing", "after");
  };
  const converseUntilRemoved = async (): Promise<void> => {
    while ((await ana.page.locator("#sailing").count()) > 0) await converse();
  };
  await Promise.all([remove(), converseUntilRemoved()]);

  // Her connections have ended, without the message that directly followed the removal.
  for (const { stream, device, received } of scripts) {
    await stream.ended();
    await expect.poll(() => device.connected, PATIENCE).toBe(false);
    expect([stream.data.length, received.length]).toEqual([1, 1]);
  }
  const expectOnlyOtherRoom = async (): Promise<void> => {
    for (const node of cluster.nodes) {
      for (const request of [{ headers }, { headers, method: "POST", body: "intruder" }])
        expect(await (await fetch(messagesAt(node), request)).json()).toMatchObject({
          status: 401,
          detail: expect.stringContaining("revoked"),
        });
      await expect(streamAt(node)).rejects.toThrow("revoked");
      await expect(connectAt(node)).rejects.toMatchObject({ code: BAD_LOGIN });
    }
    const rejoin = { action: "join", room: "sailing" };
    expect((await ana.page.request.post(`${site}/token`, { form: rejoin })).status()).toBe(403);
    await converse();
    for (const tab of [ana, bia]) await tab.messages("general").toEqual(general);
    await bia.messages("sailing").toEqual(["Bia: before", "Bia: after"]);
    expect(await ana.page.locator("h2").allTextContents()).toEqual(["general"]);
    const { node, headers: renewed } = await ana.stream();
    expect((await fetch(`${node}/topic/messages?topic=rooms/sailing`, { headers: renewed })).status).toBe(
      403,
    );
  };
  await expectOnlyOtherRoom();

  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await Promise.all(cluster.nodes.map((node) => node.start()));
  await expectOnlyOtherRoom();
});
