/** Tests the React hooks in StrictMode and on a server, and the size of a page that only watches. */
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { Window } from "happy-dom";
import { createElement, type ReactNode, StrictMode } from "react";
import { renderToString } from "react-dom/server";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { defineTopics, Jangada } from "../../../clients/js/src/index.ts";
import { JangadaProvider, useMessages, usePresence, useRetained } from "../../../clients/js/src/react.ts";
import { announceLoginChange } from "../../../clients/js/src/tabs/login-changes.ts";
import { builtFile } from "../../../load/lib/paths.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

let node: TestNode;
let window: Window;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
  window = new Window({ url: node.url });
  // Stub only the globals that React and the client use. `fetch` and streams remain Node's.
  const globals = {
    window,
    document: window.document,
    navigator: { userAgent: "" },
    location: { origin: node.url },
  };
  for (const [name, value] of Object.entries(globals)) vi.stubGlobal(name, value);
});
afterAll(async () => {
  vi.unstubAllGlobals();
  await window.happyDOM.close();
  await node.close();
});

/** Renders a component on a "server", and hydrates it in StrictMode. `seen` has the text of each render. */
async function mount<Props extends object>(text: (props: Props) => string, props: Props, provided?: Jangada) {
  const { hydrateRoot } = await import("react-dom/client");
  const seen: string[] = [];
  const Component = (own: Props): string => seen[seen.push(text(own)) - 1]!;
  const tree = (own: Props): ReactNode => {
    const strict = createElement(StrictMode, null, createElement(Component, own));
    return provided ? createElement(JangadaProvider, { client: provided }, strict) : strict;
  };
  const place = window.document.createElement("div");
  place.innerHTML = renderToString(tree(props));
  const root = hydrateRoot(place as never, tree(props), {
    onRecoverableError: (error) => expect.unreachable(String(error)),
  });
  onTestFinished(async () => {
    root.unmount();
    await expect.poll(async () => (await fetch(`${node.url}/clients`)).json()).toMatchObject({ clients: [] });
  });
  return { seen, text: () => place.textContent, render: (own: Props) => root.render(tree(own)) };
}

it("useRetained tells loading from empty, and never shows the values of an earlier filter", async () => {
  const page = await mount(
    ({ city }: { city: string | null }) => {
      const { values, status } = useRetained(city && `late/${city}/+`, {
        schema: z.object({ minutes: z.number() }),
      });
      return `${city} ${status} ${[...values.values()].map(({ minutes }) => minutes)}`;
    },
    { city: "lisbon" as string | null },
  );
  await expect.poll(page.text).toBe("lisbon live ");
  await client.publish("late/lisbon/1", { minutes: 5 }, { retain: true });
  await expect.poll(page.text).toBe("lisbon live 5");
  page.render({ city: "porto" });
  await expect.poll(page.text).toBe("porto live ");
  page.render({ city: null });
  await expect.poll(page.text).toBe("null idle ");
  page.render({ city: "#" });
  await expect.poll(page.text).toBe("# error ");
  expect([...new Set(page.seen)]).toEqual([
    ...["lisbon loading ", "lisbon live ", "lisbon live 5", "porto loading ", "porto live "],
    ...["null idle ", "# loading ", "# error "],
  ]);
});

it("useMessages keeps the newest messages, and calls the latest onMessage once for each", async () => {
  await client.publish("room", "a");
  const calls: string[] = [];
  const page = await mount(
    ({ name }: { name: string }) => {
      const onMessage = (message: { text(): string }) => calls.push(`${name} ${message.text()}`);
      const { messages, status } = useMessages("room", { last: 10, keep: 2, onMessage });
      return `${name} ${status} ${messages.map((message) => message.text())}`;
    },
    { name: "first" },
  );
  await expect.poll(page.text).toBe("first live a");
  page.render({ name: "second" });
  await expect.poll(page.text).toBe("second live a");
  await client.publishBatch("room", ["b", "c"]);
  await expect.poll(page.text).toBe("second live b,c");
  await client.topics.delete("room");
  await expect.poll(page.text).toBe("second ended b,c");
  expect(calls).toEqual(["first a", "second b", "second c"]);
});

it("after a login in any tab, the hooks drop their data and start again, also after an error", async () => {
  let user: string | undefined;
  const refusing = new Jangada(node.url, {
    fetch: async (url, init) =>
      user ? fetch(url, init) : Response.json({ code: "login_required" }, { status: 401 }),
  });
  const text = (): string => {
    const { messages, status } = useMessages("private");
    return `${status} ${messages.map((message) => message.text())}`;
  };
  const page = await mount(text, {}, refusing);
  const logIn = async (next: string | undefined, status: string): Promise<void> => {
    user = next;
    announceLoginChange(true);
    await expect.poll(page.text).toBe(`${status} `);
  };
  await expect.poll(page.text).toBe("error ");
  await logIn("ana", "live");
  await client.publish("private", "for ana");
  await expect.poll(page.text).toBe("live for ana");
  await logIn("bia", "live");
  await logIn(undefined, "error");
});

it("usePresence lists who is online, with the provider's client", async () => {
  const send = vi.fn(fetch);
  const text = (): string => {
    const { presences, status } = usePresence("here/+", {
      presence: "here/ana",
      info: { name: "Ana" },
      grace: 0,
    });
    return `${status} ${presences.map(({ info }) => info)}`;
  };
  const page = await mount(text, {}, new Jangada(node.url, { fetch: send as never }));
  await expect.poll(page.text).toBe('live {"name":"Ana"}');
  expect(send).toHaveBeenCalled();
});

it("the hooks validate with the declared topics of their client, and outlive an invalid value", async () => {
  const topics = defineTopics({ "vans/+": z.object({ kg: z.string().transform(Number) }) });
  const typed = new Jangada(node.url, { topics });
  await client.publish("vans/old", "broken", { retain: true });
  const invalid = new Set<string>();
  const page = await mount(() => {
    const { values } = useRetained("vans/+", {
      client: typed,
      onInvalid: (_, { topic }) => invalid.add(topic),
    });
    const { messages } = useMessages("vans/new", { client: typed, retained: true });
    return `${[...values.values()].map(({ kg }) => kg + 1)} ${messages.map(({ value }) => value.kg + 1)}`;
  }, {});
  await typed.publish("vans/new", { kg: "2" }, { retain: true });
  await expect.poll(page.text).toBe("3 3");
  expect([...invalid]).toEqual(["vans/old"]);
});

it("usePresence changes its info in place, although a second tab has the old one", async () => {
  const me = { presence: "room/ana", grace: 0 };
  const otherTab = await new Jangada(node.url).subscribe([], { ...me, info: "here" });
  const page = await mount(
    ({ info }: { info: string }) => {
      const { presences, status } = usePresence("room/+", { ...me, info });
      return `${status} ${presences.map((it) => it.info)}`;
    },
    { info: "here" },
  );
  await expect.poll(page.text).toBe("live here");
  page.seen.length = 0;
  for (const info of ["away", "here"]) {
    page.render({ info });
    await expect.poll(page.text).toBe(`live ${info}`);
  }
  expect(new Set(page.seen)).toEqual(new Set(["live here", "live away"]));
  await otherTab.close();
});

it("useRetained has rendered a write when reached resolves, also after its condition has changed", async () => {
  let reached: (id: string | null) => Promise<void>;
  const page = await mount(
    ({ where }: { where: string }) => {
      const hook = useRetained("board/+", { where });
      reached = hook.reached;
      return JSON.stringify([...hook.values.values()]);
    },
    { where: "n > 0" },
  );
  await expect.poll(() => page.seen.length).toBeGreaterThan(3);
  for (let n = 1; n <= 30; n += 1) {
    const { id } = await client.publish("board/1", { n }, { retain: true });
    if (n % 10 === 0) page.render({ where: `n > -${n}` });
    await reached!(id);
    expect(page.text()).toBe(`[{"n":${n}}]`);
  }
});

it("equal hooks with a token function download once, and one for the next user starts without the last one's data", async () => {
  let user = "ana";
  const urls: URL[] = [];
  // The node has no users, so this gives each one a topic of their own.
  const send = (url: URL, init: RequestInit & { headers: Record<string, string> }) => {
    const { authorization = "", ...headers } = init.headers;
    urls.push(url);
    url.searchParams.set("topic", `own/${authorization.replace("Bearer ", "")}`);
    return fetch(url, { ...init, headers });
  };
  for (const name of ["ana", "rui"]) await client.publish(`own/${name}`, name, { retain: true });
  const text = ({ name }: { name: string }): string => {
    for (let n = 0; n < 3; n += 1) useRetained("own/+");
    return `${name} ${[...useRetained("own/+", { key: name }).values.values()]}`;
  };
  const page = await mount(
    text,
    { name: user },
    new Jangada(node.url, { token: () => user, fetch: send as never }),
  );
  await expect.poll(page.text).toBe("ana ana");
  expect(urls).toHaveLength(1);
  user = "rui";
  page.render({ name: user });
  await expect.poll(page.text).toBe("rui rui");
  expect(page.seen).not.toContain("rui ana");
});

it("a hook uses a schema and an onInvalid that a later render adds", async () => {
  const onInvalid = vi.fn();
  await client.publish("later/1", "a", { retain: true });
  const page = await mount((options: object) => `${[...useRetained("later/+", options).values.keys()]}`, {});
  await expect.poll(page.text).toBe("later/1");
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  page.render({ schema: z.number() });
  await expect.poll(() => warn.mock.calls.length).toBeGreaterThan(0);
  page.seen.length = 0;
  page.render({ schema: z.number(), onInvalid });
  await expect.poll(() => page.seen.length).toBeGreaterThan(0);
  await client.publish("later/2", "b", { retain: true });
  await expect.poll(() => onInvalid.mock.calls.length).toBe(1);
  expect(page.text()).toBe("");
});

it.each([
  ["Watcher", "index.js"],
  ["useRetained", "react.js"],
])("a page that imports only %s loads less than 22 KB", async (name, file) => {
  const { outputFiles } = await build({
    stdin: { contents: `export { ${name} } from "./${file}";`, resolveDir: builtFile("client") },
    ...{ bundle: true, minify: true, format: "esm", external: ["react"], write: false, logLevel: "error" },
  });
  expect(gzipSync(outputFiles[0]!.contents).length).toBeLessThan(22_000);
});
