/** Tests a React page with thirty hooks over HTTP/1.1, in Chromium and Firefox. */
import { createServer } from "node:http";
import { connect, createServer as createTcpServer, type Socket } from "node:net";
import { build } from "esbuild";
import { describe, expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { Admin, KEY, tokenOf } from "../../integration/clients/closed-node.ts";
import { listening } from "../../support/endpoints.ts";
import { startTestNode } from "../../support/test-node.ts";
import { startBrowser } from "./engines/engines.ts";

const SOON = { timeout: 30_000 } as const;
const ORDERS = 26;

/** The page imports the built package by its name. Its clock can be set ahead, as after a sleep. */
const pageScript = (url: string): string => `
  import { createElement as h, StrictMode } from "react";
  import { createRoot } from "react-dom/client";
  import { Jangada } from "jangada";
  import { JangadaProvider, useJangada, useMessages, usePresence, useRetained } from "jangada/react";

  const now = Date.now;
  window.sleptMs = 0;
  Date.now = () => now() + sleptMs;
  const client = new Jangada("${url}", { token: async () => (await fetch("/token")).text() });
  const line = (id, status, items) => h("p", { id }, status + ":" + [...items].sort().join());
  function Values({ id, filter }) {
    const { values, status } = useRetained(filter);
    return line(id, status, values.values());
  }
  function Chat() {
    const jangada = useJangada();
    const { messages, status } = useMessages("shop/chat", { last: 10 });
    const send = () => jangada.publish("shop/chat", "m" + messages.length);
    return [line("chat", status, messages.map((it) => it.text())), h("button", { onClick: send }, "Send")];
  }
  function Here() {
    const { presences, status } = usePresence("shop/here/+", { presence: "shop/here/ana" });
    return line("here", status, presences.map(({ user }) => user));
  }
  const orders = Array.from({ length: ${ORDERS} }, (_, n) => h(Values, { id: "order" + n, filter: "shop/orders/" + n }));
  const lists = [h(Values, { id: "late", filter: "late/+/+" }), h(Values, { id: "none", filter: "shop/none/+" })];
  const page = h(JangadaProvider, { client }, ...orders, ...lists, h(Chat), h(Here));
  createRoot(document.body.appendChild(document.createElement("div"))).render(h(StrictMode, null, page));
`;

/** Starts a TCP proxy whose open connections can go silent without closing. */
async function startLink(port: number) {
  const pairs = new Set<readonly [Socket, Socket]>();
  const server = createTcpServer((near) => {
    const pair = [near, connect(port, "127.0.0.1")] as const;
    pairs.add(pair);
    near.pipe(pair[1]).pipe(near);
    for (const end of pair)
      end
        .on("error", () => undefined)
        .on("close", () => pairs.delete(pair) && pair.map((it) => it.destroy()));
  });
  const endpoint = await listening(server);
  onTestFinished(endpoint.close);
  const silence = (): void => {
    for (const [near, far] of pairs) {
      far.unpipe(near);
      // A browser that reuses an idle connection gets a reset, as from a server that has forgotten it.
      near
        .unpipe(far)
        .once("data", () => near.resetAndDestroy())
        .resume();
    }
  };
  return { url: `http://127.0.0.1:${endpoint.port}`, silence };
}

describe.each(["chromium", "firefox"] as const)("in %s", (engine) => {
  it("thirty hooks stay right, and the page can publish, through a reload, a restart, sleep and new grants", {
    timeout: 240_000,
  }, async () => {
    let node = await startTestNode({ corsOrigins: ["*"] });
    onTestFinished(() => node.close());
    const admin = await Admin.close(node.url);
    const backEnd = new Jangada(node.url, admin.account);
    await backEnd.issuers.set("shop", {
      audience: "jangada",
      algorithms: ["HS256"],
      keys: [KEY],
      grantsClaim: "grants",
    });
    let city = "lisbon";
    const link = await startLink(node.httpPort);
    const { outputFiles } = await build({
      stdin: { contents: pageScript(link.url), resolveDir: repositoryRoot() },
      ...{ bundle: true, write: false, tsconfigRaw: {}, logLevel: "error" },
    });
    const site = await listening(
      createServer(async ({ url }, response) => {
        const grants = ["read,write:shop/#", `read:late/${city}/#`];
        if (url === "/token") response.end(await tokenOf("ana", 600, { grants, jti: city }));
        else if (url === "/page.js") response.end(outputFiles[0]!.text);
        else response.setHeader("content-type", "text/html").end('<body><script src="/page.js"></script>');
      }),
    );
    onTestFinished(site.close);
    const browser = await startBrowser(engine);
    onTestFinished(() => browser.close(), SOON.timeout);

    const set = (topic: string, value: string) => backEnd.publish(topic, value, { retain: true });
    const orders = Array.from({ length: ORDERS }, (_, n) => `new ${n}`);
    const setOrder = (n: number, value: string) =>
      set(`shop/orders/${n}`, orders.splice(n, 1, value) && value);
    await Promise.all([
      ...orders.map((value, n) => setOrder(n, value)),
      set("late/lisbon/1", "lisbon"),
      set("late/porto/1", "porto"),
    ]);
    const address = `http://127.0.0.1:${site.port}/`;
    const tab = await browser.open(address);
    const chat: string[] = [];
    const shown = () => tab.run("[...document.querySelectorAll('p')].map((p) => p.textContent)");
    const isRight = () =>
      expect.poll(shown, SOON).toEqual([...orders, city, "", chat.join(), "ana"].map((it) => `live:${it}`));
    const check = async (): Promise<void> => {
      await isRight();
      await tab.click("Send");
      chat.push(`m${chat.length}`);
      await isRight();
    };
    await check();

    await setOrder(1, "picked up");
    await tab.goto(`${address}?again`);
    await check();

    await node.stop();
    await expect.poll(() => tab.text("#order1"), SOON).toBe("reconnecting:picked up");
    node = await startTestNode({ corsOrigins: ["*"], dataDir: node.dataDir, httpPort: node.httpPort });
    await Promise.all([setOrder(1, "delivered"), setOrder(2, "")]);
    await check();

    link.silence();
    await Promise.all([setOrder(3, "while asleep"), setOrder(4, "")]);
    expect(await tab.text("#order3")).toBe("live:new 3");
    await tab.add("sleptMs += 3600000; document.dispatchEvent(new Event('visibilitychange'));");
    await expect.poll(() => tab.text("#order3"), { timeout: 10_000 }).toBe("live:while asleep");
    await check();

    city = "porto";
    await backEnd.revocations.add({ issuer: "shop", id: "lisbon" });
    await check();
  });
});
