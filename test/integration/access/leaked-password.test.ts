/** Tests on real nodes what a block, a new password and the command for a leaked password keep and stop. */
import type { IClientOptions } from "mqtt";
import { expect, test } from "vitest";
import { jangada } from "../cli/in-process.js";
import { clientAt, type Settings, started } from "../edges/stage.js";
import { adminOf } from "./revocation-stage.js";

const SESSION = { protocolVersion: 5, clientId: "shop", username: "shop", clean: false } as const;

/** Starts a node whose user `shop` has an offline session that is subscribed to `orders`. */
async function stage(settings: Settings = {}) {
  const node = await started(settings);
  const admin = adminOf(node);
  const run = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  const passwordFrom = async (line: string) => (await run(line)).out.trim();
  await run("user add admin");
  const password = await passwordFrom("user add shop");
  await run("grant shop read,write '#'");
  const connect = (options: IClientOptions) =>
    clientAt(node, {
      ...SESSION,
      reconnectPeriod: 0,
      properties: { sessionExpiryInterval: 600 },
      ...options,
    });
  const client = await connect({ password });
  await client.subscribeAsync("orders", { qos: 1 });
  await client.endAsync();
  /** Resumes the session, and returns the list to which its messages are added. */
  const resume = async (newPassword: string): Promise<string[]> => {
    const received: string[] = [];
    const customHandleAcks: IClientOptions["customHandleAcks"] = (_topic, payload, _packet, respond) => {
      received.push(String(payload));
      respond(0);
    };
    await connect({ password: newPassword, customHandleAcks });
    return received;
  };
  return { node, admin, run, passwordFrom, password, connect, resume };
}

test("the orders that arrive while a user is blocked are delivered afterwards", async () => {
  const { run, passwordFrom, resume } = await stage();
  await run("pub orders before");
  await run("user block shop");
  await run("pub orders blocked");
  const password = await passwordFrom("user passwd shop");
  await run("user unblock shop");
  await run("pub orders after");
  const received = await resume(password);
  await expect.poll(() => received).toEqual(["before", "blocked", "after"]);
});

test("a blocked user's session does not deliver what was denied to it meanwhile", async () => {
  const { run, password, resume } = await stage();
  await run("user block shop");
  await run("deny shop read orders");
  await run("pub orders secret");
  await run("user unblock shop");
  const received = await resume(password);
  await run("deny rm shop read orders");
  await run("pub orders public");
  await expect.poll(() => received).toEqual(["public"]);
});
