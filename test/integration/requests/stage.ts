/** Helpers that send requests and reply to them, for the request-reply tests. */
import type { IClientOptions, IClientPublishOptions, IPublishPacket } from "mqtt";
import { expect } from "vitest";
import { until } from "../../support/until.ts";
import { seriesAt } from "../edges/watching.ts";
import { mqttAt } from "../tls/support.ts";

type Place = { readonly url: string };

/** Sends a request to `dev/7/reboot`. Its timeout is longer than the test, unless `query` sets one. */
export function call(
  { url }: Place,
  body: string | Buffer,
  query = "",
  init: RequestInit = {},
): Promise<Response> {
  const timeout = query.includes("timeout=") ? "" : "&timeout=240";
  return fetch(`${url}/topic/requests?topic=dev/7/reboot${timeout}&${query}`, {
    method: "POST",
    body,
    ...init,
  });
}

/** Returns the reply's text, or the status and code of an error. */
export async function said(asked: Response | Promise<Response>): Promise<string> {
  const answer = await asked;
  const text = await answer.text();
  return answer.ok ? text : `${answer.status} ${JSON.parse(text).code}`;
}

export async function waitingAt(node: Place, requests: number): Promise<void> {
  await expect.poll(async () => (await seriesAt(node))["jangada_requests_waiting"]).toBe(requests);
}

export const replyTopicIn = ({ properties }: IPublishPacket): string => properties?.responseTopic ?? "";

export async function deviceAt(
  { mqttPort }: { readonly mqttPort: number },
  options: IClientOptions = {},
  filter = "dev/7/reboot",
) {
  const client = await mqttAt(`mqtt://127.0.0.1:${mqttPort}`, options);
  const got: IPublishPacket[] = [];
  let taken = 0;
  client.on("message", (_topic, _payload, packet) => got.push(packet));
  await client.subscribeAsync(filter, { qos: 1 });
  const answer = (request: IPublishPacket, payload: string | Buffer, how: IClientPublishOptions = {}) =>
    client.publishAsync(replyTopicIn(request), payload, { qos: 1, ...how });
  return {
    client,
    got,
    answer,
    async next(): Promise<IPublishPacket> {
      await until(() => got.length > taken);
      taken += 1;
      return got[taken - 1]!;
    },
    echo: () => client.on("message", (_topic, payload, packet) => void answer(packet, payload, { qos: 0 })),
  };
}

export async function manage(
  { url }: Place,
  request: string,
  body?: object,
  headers = {},
): Promise<Response> {
  const [method = "", path] = request.split(" ");
  const type = body && { "content-type": "application/json" };
  const answer = await fetch(`${url}${path}`, {
    method,
    headers: { ...type, ...headers },
    body: JSON.stringify(body),
  });
  expect(answer.ok, await answer.clone().text()).toBe(true);
  return answer;
}
