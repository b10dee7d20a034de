/** Tests a plain `EventSource` in each browser engine against a route that uses `jangada/fastify`. */
import { streamTopics } from "jangada/fastify";
import { startBroker } from "jangada/server";
import { expect, it } from "vitest";
import { type App, SSE, serve } from "../../integration/embed/fastify-app.ts";
import { autoClose } from "../../support/cleanup.ts";
import { ENGINES, startBrowser } from "./engines/engines.ts";
import { PATIENCE } from "./support.ts";

const PAGE = `<script>
  var shown = [];
  var source = new EventSource("/events");
  source.addEventListener("position", () => shown.push("position"));
  source.onmessage = ({ data }) => shown.push(data);
</script>`;

it.each(ENGINES)(
  "in %s, an EventSource resumes before its first message, gets no injected event, and closes at the end",
  async (engine) => {
    const broker = await autoClose(startBroker({ httpPort: 0 }));
    let logout = new AbortController();
    let connections = 0;
    const routes = (app: App) => {
      app.get("/", (_, reply) => reply.type("text/html").send(PAGE));
      const preHandler = async () => {
        if (connections++ === 1) await broker.client.publish("a", "missed\revent: admin");
      };
      const events = streamTopics(() => ({
        topics: "a",
        until: "end",
        signal: logout.signal,
        toEvent: (message) => ({ data: message.text() }),
      }));
      app.get("/events", { ...SSE, preHandler }, events);
    };
    const { url } = await serve({ url: broker.url }, routes);
    const browser = await autoClose(startBrowser(engine));
    const tab = await browser.open(url);
    await expect.poll(() => tab.run("shown"), PATIENCE).toEqual(["position"]);
    logout.abort();
    logout = new AbortController();
    await expect.poll(() => tab.run("shown.length"), PATIENCE).toBe(3);
    await broker.client.publish("a", "last", { end: true });
    await expect.poll(() => tab.run("source.readyState === EventSource.CLOSED"), PATIENCE).toBe(true);
    expect(await tab.run("shown")).toEqual(["position", "position", "missed\nevent: admin", "last"]);
  },
);
