/** Tests that requests to this machine bypass the HTTP proxy when NODE_USE_ENV_PROXY is set. */
import { spawn } from "node:child_process";
import { globalAgent } from "node:http";
import { expect, it, onTestFinished } from "vitest";
import { agentFor } from "../../../src/base/runtime/http-request.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { outcomeOf, run, saying, standIn, start } from "./support.ts";

it("with HTTP_PROXY set, the CLI, --join and the Docker health check still reach a local node directly", async () => {
  const proxy = await autoClose(standIn((_, response) => response.writeHead(403).end("{}")));
  const env = {
    NODE_USE_ENV_PROXY: "1",
    HTTP_PROXY: proxy.url,
    http_proxy: proxy.url,
    NO_PROXY: "",
    no_proxy: "",
  };
  const node = await autoClose(startTestNode({ peerPort: 0 }));
  expect(await run(["pub", "a", "b", "--data-dir", node.dataDir], { env })).toMatchObject({ code: 0 });

  const [, ...check] = JSON.parse(/^ +CMD (.+)$/m.exec(readText("Dockerfile"))![1]!);
  const checking = spawn(process.execPath, check, {
    env: { ...env, JANGADA_HTTP_PORT: String(node.httpPort) },
  });
  expect(await outcomeOf(checking)).toMatchObject({ code: 0 });

  const flags = "--node-id 2 --learner --peer-port 0 --http-port 0 --mqtt-port 0".split(" ");
  const joiner = start(["serve", "--join", node.url, "--data-dir", testDirectory("joiner"), ...flags], env);
  onTestFinished(async () => {
    if (joiner.kill("SIGKILL")) await outcomeOf(joiner);
  });
  expect(await saying(joiner.stdout, '"ready"')).toContain('"ready"');
  expect(proxy.seen).toEqual([]);
});

it.each([
  ["LOCALHOST", false],
  ["127.1", false],
  ["[::1]", false],
  ["[::ffff:127.0.0.1]", false],
  ["0.0.0.0", false],
  ["broker.example", true],
  ["127.0.0.1.example", true],
])(
  "a request to %s bypasses the proxy only if the host is local (proxy allowed: %s)",
  async (host, mayUseProxy) => {
    expect((await agentFor(new URL(`http://${host}`))) === globalAgent).toBe(mayUseProxy);
  },
);
