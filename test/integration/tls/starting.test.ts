import { expect, onTestFinished, test, vi } from "vitest";
import { HttpListener } from "../../../src/protocols/http/server/listener.ts";
import { json, node } from "../cli/support.ts";
import { ask2, sessionAt } from "./http2-client.ts";
import { askJson, startTlsNode } from "./support.ts";

test("HTTPS answers health checks while the node waits to join", async () => {
  const open = vi.spyOn(HttpListener.prototype, "open");
  onTestFinished(() => open.mockRestore());
  const answers: unknown[] = [];
  const member = await node(async (_request, response) => {
    const { secureAddress } = open.mock.contexts[0] as HttpListener;
    for (const path of ["/healthz", "/readyz"]) {
      answers.push(await askJson(secureAddress ?? "", path));
      answers.push((await ask2(await sessionAt(secureAddress ?? ""), `GET ${path}`)).json);
    }
    json(response, 409, { code: "member_removed" });
  });
  await expect(startTlsNode({ joinUrl: member.url, singleNode: false, peerPort: 0 })).rejects.toThrow(
    "member_removed",
  );
  expect(answers).toMatchObject([
    { status: "ok" },
    { status: "ok" },
    { code: "not_ready" },
    { code: "not_ready" },
  ]);
});
