/** Tests the HTTP request to join a cluster, which is retried until a member accepts or refuses it. */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, beforeEach, expect, test } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { joinCluster } from "../../../src/node/join.ts";

const MEMBER = { id: "4", peer: "h4:1", tag: "t4", wantsVote: true };
const TICKET = {
  clusterId: "c",
  members: [
    { id: "1", peer: "h1:1", role: "leader" },
    { id: "4", peer: "h4:1", role: "learner" },
  ],
};

type Answer = (response: ServerResponse) => void;

const json =
  (status: number, body: unknown): Answer =>
  (response) => {
    response.writeHead(status, { "content-type": "application/json" });
    response.end(JSON.stringify(body));
  };

const problem = (status: number, code: string): Answer =>
  json(status, { code, detail: `because of ${code}` });

let server: Server;
let url: string;
/** The responses to send, in order. The last one is repeated. */
let answers: Answer[];
let requests: { readonly method: string; readonly path: string; readonly body: unknown }[];

async function textOf(request: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of request) text += String(chunk);
  return text;
}

beforeEach(async () => {
  answers = [];
  requests = [];
  server = createServer(async (request, response) => {
    const { method = "", url: path = "" } = request;
    requests.push({ method, path, body: JSON.parse(await textOf(request)) });
    const answer = answers.length > 1 ? answers.shift() : answers[0];
    answer?.(response);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});

afterEach(async () => {
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
});

test("a request to join a cluster sends the node's identity, and returns the cluster id and the members", async () => {
  answers = [json(201, { ...TICKET, andMore: "of a newer release" })];
  expect(await joinCluster(url, MEMBER, silentLogger)).toEqual(TICKET);
  expect(requests).toEqual([
    {
      method: "POST",
      path: "/cluster/members",
      body: { id: "4", peer: "h4:1", tag: "t4", learner: false },
    },
  ]);
});

test.each(["", "/", "/behind/a/proxy", "/behind/a/proxy/"])(
  "a request to join a cluster appends its route to the URL's base path %j",
  async (path) => {
    answers = [json(201, TICKET)];
    await joinCluster(`${url}${path}`, { ...MEMBER, wantsVote: false }, silentLogger);
    expect(requests[0]?.path).toBe(`${path.replace(/\/$/, "")}/cluster/members`);
    expect(requests[0]?.body).toMatchObject({ learner: true });
  },
);

test("a request to join a cluster is retried after no_leader, change_pending or a dropped connection", async () => {
  answers = [
    problem(503, "no_leader"),
    (response) => response.destroy(),
    problem(409, "change_pending"),
    json(201, TICKET),
  ];
  expect(await joinCluster(url, MEMBER, silentLogger)).toEqual(TICKET);
  expect(requests).toHaveLength(4);
});

test.each([
  ["an id that is taken", problem(409, "member_exists"), "member_exists: because of member_exists"],
  ["an id that was used before", problem(409, "member_removed"), "member_removed"],
  ["a request that is not valid", problem(400, "invalid_request"), "invalid_request"],
  ["a server that is not a node", json(404, { message: "nothing here" }), "http_404"],
  ["a malformed response", json(200, { welcome: true }), "http_200"],
])("a request to join a cluster fails without a retry for %s", async (_what, answer, text) => {
  answers = [answer];
  const joined = joinCluster(url, MEMBER, silentLogger);
  await expect(joined).rejects.toMatchObject({ code: "join_refused" });
  await expect(joined).rejects.toThrow(text);
  expect(requests).toHaveLength(1);
});
