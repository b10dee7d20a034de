/**
 * Opens many idle MQTT connections as fast as the server accepts them, and keeps them open.
 *
 *   connect {host, port, count, accounts} -> connects a second
 *   drop
 */
import type { Account } from "../../lib/accounts.ts";
import { serveCommands } from "../../lib/loader.ts";
import { connectMqtt, type MqttSocket } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { inParallel } from "../../lib/support.ts";

interface ConnectArgs extends Address {
  /** The credentials, with one entry for each connection. */
  readonly accounts?: readonly Account[];
  readonly count: number;
}

/** The number of connection attempts in flight. */
const WIDTH = 200;
const held: MqttSocket[] = [];
const onClose = (): void => undefined;

async function rateOf(count: number, task: (at: number) => Promise<void>): Promise<number> {
  const startedAt = performance.now();
  await inParallel(count, WIDTH, task);
  return count / ((performance.now() - startedAt) / 1000);
}

serveCommands({
  connect: ({ count, host, port, accounts }: ConnectArgs) =>
    rateOf(count, async (at) => {
      held.push(
        await connectMqtt({ host, port, clientId: `connection-${at}`, account: accounts?.[at], onClose }),
      );
    }),
  drop: () => {
    // A reset leaves no port in TIME_WAIT, which would slow the next connections down.
    for (const { socket } of held.splice(0)) socket.resetAndDestroy();
  },
});
