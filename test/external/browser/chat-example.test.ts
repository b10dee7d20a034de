/** Runs clients/examples/chat with its three nodes, and uses it in Chromium as several people would. */
import type { Page, Request } from "playwright-core";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.js";
import { repositoryRoot } from "../../../load/lib/paths.js";
import { freePort } from "../../../load/lib/support.js";
import { brokenRules, browserForTest, newPage, PATIENCE, PHONE, pixelsTooWide } from "./support.js";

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

  async press(room: string, name: "Join" | "Leave"): Promise<void> {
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
  expect((await ana.page.request.post(`${site}/token`, { form: { join: "surprise" } })).status()).toBe(403);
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

it("when its token expires, a second tab of the chat follows a join and then a logout in the first", async () => {
  const { site } = await start({ TOKEN_SECONDS: "5" });
  const first = await Tab.logIn(site, "Ana");
  const second = new Tab((await newPage(first.page.context())).page);
  await second.page.goto(site);
  await second.status().toBe("Connected as Ana.");
  await first.press("general", "Join");
  await first.write("general", "hello");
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
