/** Provides a client whose POST requests a test can delay, drop or respond to. */
import { setTimeout as sleep } from "node:timers/promises";
import { onTestFinished } from "vitest";
import { type ClientOptions, Jangada } from "../../../clients/js/src/index.ts";

export type Deliver = () => Promise<Response>;
/** Decides what happens to the client's `nth` POST, counted from 0. */
export type Network = (deliver: Deliver, nth: number, url: URL) => Promise<Response>;

export const direct: Network = (deliver) => deliver();
export const slowFirst: Network = (deliver, nth) => (nth === 0 ? sleep(40).then(deliver) : deliver());
export const never = (): Promise<Response> => new Promise(() => undefined);
export const refuseConnection = (): Promise<Response> =>
  Promise.reject(new Error("fetch failed", { cause: Object.assign(new Error(), { code: "ECONNREFUSED" }) }));
export const numbers = (length: number): string[] => Array.from({ length }, (_, nth) => String(nth));
export const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "ok",
    (error) => error.code,
  );

/** Returns a JWT that differs from every other. Its signature is not valid, which an open node ignores. */
export function freshJwt(claims: object): string {
  return `e30.${Buffer.from(JSON.stringify({ ...claims, jti: crypto.randomUUID() })).toString("base64url")}.c2ln`;
}

export async function textsAt(origin: string, topic: string): Promise<string[]> {
  const texts: string[] = [];
  for await (const message of new Jangada(origin).history(topic, { last: 1_000 })) texts.push(message.text());
  return texts;
}

/** Returns a client and the list of POSTs that it sends. The client has two addresses, which both lead to the same node. */
export function connectTo(origin: string, network = direct, options: ClientOptions = { token: "token" }) {
  const posts: { readonly path: string; readonly lines: number; readonly token: string | undefined }[] = [];
  const client = new Jangada([`${origin}/a`, `${origin}/b`], {
    ...options,
    fetch(url, { signal, ...init }) {
      const deliver = () => fetch(`${origin}${url.pathname.slice(2)}${url.search}`, init);
      if (init.method !== "POST") return deliver();
      const token = init.headers["authorization"]?.replace("Bearer ", "");
      posts.push({ token, path: url.pathname, lines: String(init.body).split("\n").length });
      return new Promise((resolve, reject) => {
        signal.addEventListener("abort", reject);
        network(deliver, posts.length - 1, url).then(resolve, reject);
      });
    },
  });
  onTestFinished(() => client.close({ timeoutMs: 0 }));
  return { client, posts };
}
