/** Runs the short scripts of docs/web/live-pages.md, presence.md and progress.md in Chromium. */
import { expect, it, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { browserForTest, newPage, PATIENCE, servePage } from "./support.ts";

const GUIDES = ["live-pages", "presence", "progress"]
  .map((name) => readText(`docs/web/${name}.md`))
  .join("\n");

it("the guides' scripts for presence, named events, streamed responses and history work as described", async () => {
  const { server, origin } = await servePage();
  onTestFinished(() => void server.close());
  const node = await autoClose(startTestNode({ corsOrigins: [origin] }));
  const url = `http://localhost:${node.httpPort}`;
  const { page, said } = await newPage(await browserForTest());
  const publish = (query: string, body: string) =>
    fetch(`${url}/topic/messages?${query}`, { method: "POST", body });
  const seen = (expression: string) =>
    expect.poll(() => page.evaluate(`look(${JSON.stringify(expression)})`), PATIENCE);
  /** Runs the manual's script below `heading` in the page. Tests read its variables with `seen`, and its stream's data in `heard`. */
  const run = async (heading: string): Promise<void> => {
    const [, code] = new RegExp(`^#+ ${heading}$.*?^\`\`\`js$(.*?)^\`\`\`$`, "ms").exec(GUIDES)!;
    await page.goto(origin);
    await page.evaluate(`(async (node, heard) => {
      const { followStream } = await import(node + "/assets/follow-stream.js");
      class EventSource extends globalThis.EventSource {
        listening = this.addEventListener("message", ({ data }) => heard.push(data));
      }
      ${code}
      globalThis.look = (expression) => eval(expression);
    })("${url}", [])`);
  };

  await run("Reading the list");
  await seen("online.get('online/ana')").toBe("ana");

  await run("Named events and htmx");
  await expect.poll(() => said, PATIENCE).toContain("Why?");

  await publish("topic=answers/42", "forty");
  await publish("topic=answers/42&end=true", "-two");
  await run("Streaming job progress or an LLM response");
  await seen("document.body.textContent").toBe("forty-two");
  await expect.poll(() => said, PATIENCE).toContain("The response is complete.");

  for (const [query, word] of [
    ["event=start", "1"],
    ["", "w7"],
    ["event=start", "2"],
    ["", "w0"],
    ["end=true", " w1"],
  ] as const)
    await publish(`topic=answers/43&${query}`, word);
  await run("When the publisher fails");
  await seen("[document.body.textContent, stream.lastEventId]").toEqual([
    "w0 w1",
    expect.stringContaining("~end"),
  ]);

  await publish("topic=online/bia&retain=true", "here");
  await run("Replaying history");
  await seen("[...heard.map(JSON.parse), ...messages].map(({ payload }) => payload)").toEqual([
    "Why?",
    "Why?",
  ]);
  await seen("latestOfEachTopic.messages.map(({ topic }) => topic)").toContain("online/bia");
});
