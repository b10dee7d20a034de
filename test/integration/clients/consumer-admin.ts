import { eventually } from "../../support/eventually.ts";

type Fields = Readonly<Record<string, unknown>>;

export async function askConsumer(url: string, name: string, method = "GET", body?: object): Promise<Fields> {
  const headers = body && { "content-type": "application/json" };
  const answer = await fetch(`${url}/consumers/${name}`, {
    method,
    ...(headers && { headers }),
    body: JSON.stringify(body),
  });
  const text = await answer.text();
  if (!answer.ok) throw new Error(text);
  return JSON.parse(text || "{}");
}

/** Adds a consumer of `NAME/#` whose jobs are retried without delay. The request is repeated, because a new node may refuse it at first. */
export async function addConsumer(url: string, name: string, settings: object = {}): Promise<void> {
  const body = { filters: [`${name}/#`], backoffSeconds: [0], ...settings };
  await eventually(() => askConsumer(url, name, "PUT", body));
}
