/** Provides fake login services, which check credentials for a node. Each is a function or a local HTTP server for `--login-url`. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import type { IClientOptions, MqttClient } from "mqtt";
import { onTestFinished } from "vitest";
import type { Authenticate, LoginQuestion } from "../../../src/services/security/login-question.ts";
import { basicAuth, sendJson } from "../../support/http-calls.ts";
import { asLocalAdministrator, clientAt, type Logged, started } from "../edges/stage.ts";
import { server as certified, middle } from "../tls/certificates.ts";

export const PASSWORD = "k7Zq9xW2";
export const [BAD_LOGIN, NOT_AUTHORIZED, UNAVAILABLE] = [0x86, 0x87, 0x88];
export const GRANTS = (["read", "write"] as const).map((right) => ({ right, filter: "home/%u/#" }));
export const ANA = { username: "ana", password: PASSWORD };

export const basic = (user: string, password = PASSWORD) => basicAuth(user, password);

export function answerTo({ user, password, token }: LoginQuestion) {
  if (token === "key-of-rui") return { user: "rui", grants: GRANTS };
  return password === PASSWORD ? { user: user || "nameless", groups: ["family"], grants: GRANTS } : null;
}

export async function withFunction(settings = {}, authenticate: Authenticate = answerTo) {
  const asked: LoginQuestion[] = [];
  const node = await started(settings, (question, options) => {
    asked.push(question);
    return authenticate(question, options);
  });
  return { node, asked };
}

export type Handler = (
  question: LoginQuestion,
  response: ServerResponse,
  request: IncomingMessage,
) => unknown;

export const usual: Handler = (question, response) => {
  const answer = answerTo(question);
  response.writeHead(answer ? 200 : 403).end(JSON.stringify(answer));
};

export async function mock(handle = usual, isTls = false, port = 0) {
  const state = { handle, url: "", paths: [] as unknown[] };
  const listener = async (request: IncomingMessage, response: ServerResponse) => {
    state.paths.push(request.url);
    state.handle((await json(request)) as LoginQuestion, response, request);
  };
  const tls = { key: certified.key, cert: `${certified.cert}\n${middle.cert}` };
  const server = isTls ? createTlsServer(tls, listener) : createServer(listener);
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  state.url = `http${isTls ? "s" : ""}://127.0.0.1:${(server.address() as AddressInfo).port}/login`;
  return state;
}

/** Connects and resolves with the CONNACK reason code, which is 0 on success. */
export function connack(node: Logged, options: IClientOptions): Promise<number> {
  return clientAt(node, options).then(
    () => 0,
    ({ code }) => code,
  );
}

export function dismissal(client: MqttClient): Promise<number | undefined> {
  return new Promise((resolve) => client.once("disconnect", ({ reasonCode }) => resolve(reasonCode)));
}

export function send(
  node: Logged,
  route: string,
  body?: object,
  headers: object = asLocalAdministrator(node),
) {
  return sendJson(node.url, route, body, headers);
}

export async function problemsOf(node: Logged) {
  const { problems } = (await (await send(node, "GET /overview")).json()) as { problems: { kind: string }[] };
  return problems.filter(({ kind }) => kind === "login_service");
}
