/** Tests how connections are dispatched to worker processes, with fake workers and real listening sockets. */
import { once } from "node:events";
import { type AddressInfo, createServer, type Server, Socket } from "node:net";
import { expect, it, onTestFinished, vi } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { Dispatcher, type DispatchTarget } from "../../../src/node/workers/dispatcher.ts";
import type { Borrower } from "../../../src/node/workers/loan.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";

class PlayedWorker implements DispatchTarget, Borrower {
  isServing = true;
  hasEnded = false;
  connections = 0;
  accepted = 0;
  isBorrowing = false;
  done: ((isTaken: boolean) => void) | null = null;

  get isFree(): boolean {
    return this.done === null;
  }

  take(...[, , , done]: Parameters<DispatchTarget["take"]>): void {
    this.connections += 1;
    this.done = done;
  }

  acceptedAt(): number {
    return this.accepted;
  }

  lend(...[, , , done]: Parameters<Borrower["lend"]>): void {
    this.isBorrowing = true;
    done();
  }

  askBack(): void {
    this.isBorrowing = false;
  }
}

async function stage() {
  const [clock, first, second] = [new ManualClock(), new PlayedWorker(), new PlayedWorker()];
  const dispatcher = new Dispatcher(() => [first, second], clock, silentLogger);
  onTestFinished(() => dispatcher.close());
  const made: Server[] = [];
  const create = (): Server => made[made.push(createServer()) - 1] as Server;
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const bound = { host: "127.0.0.1", address: "127.0.0.1", port };
  dispatcher.opened("MQTT", bound, [server], { create, adopt: vi.fn(), onError: vi.fn() });
  dispatcher.start();
  const arrive = () => {
    const [socket, keep] = [new Socket(), vi.fn()];
    dispatcher.give("MQTT", socket, keep);
    return { socket, keep };
  };
  const flood = (count: number): void => {
    for (let nth = 0; nth < count; nth += 1) server.emit("connection", new Socket());
  };
  return { clock, first, second, dispatcher, server, port, made, arrive, flood };
}

it("a connection goes to the least loaded worker, or to another if that one dies first", async () => {
  const { first, second, arrive } = await stage();
  first.connections = 5;
  const { socket } = arrive();
  expect([first.isFree, second.isFree]).toEqual([true, false]);
  second.isServing = false;
  second.done?.(false);
  expect([first.connections, socket.destroyed]).toEqual([6, false]);
  first.done?.(true);
  expect(socket.destroyed).toBe(true);
});

it("the main process serves connections itself after 3 seconds without a serving worker", async () => {
  const { clock, first, second, dispatcher, arrive } = await stage();
  [first.isServing, second.isServing] = [false, false];
  const { keep } = arrive();
  clock.advance(2_999);
  expect(keep).not.toHaveBeenCalled();
  clock.advance(1);
  expect(keep).toHaveBeenCalledOnce();
  expect(arrive().keep).toHaveBeenCalledOnce();
  first.isServing = true;
  dispatcher.workersChanged();
  expect(arrive().keep).not.toHaveBeenCalled();
  expect(first.connections).toBe(1);
});

it("during a connection storm, workers accept connections themselves until their loads become uneven", async () => {
  const { clock, first, second, server, flood } = await stage();
  flood(49);
  clock.advance(1_000);
  flood(49);
  expect(first.isBorrowing).toBe(false);
  flood(1);
  expect([first.isBorrowing, second.isBorrowing, server.listening]).toEqual([true, true, false]);
  for (let look = 0; look < 10; look += 1) {
    first.accepted += 7;
    clock.advance(250);
  }
  expect(first.isBorrowing).toBe(true);
  first.connections = 201;
  clock.advance(250);
  expect([first.isBorrowing, second.isBorrowing]).toEqual([false, false]);
});

it("workers stop accepting directly when the connection storm ends", async () => {
  const { clock, first, flood } = await stage();
  flood(50);
  clock.advance(1_000);
  expect(first.isBorrowing).toBe(true);
  first.accepted += 24;
  clock.advance(1_000);
  expect(first.isBorrowing).toBe(false);
});

it("workers with uneven loads do not get the listening socket", async () => {
  const { first, server, flood } = await stage();
  first.connections = 150;
  flood(100);
  expect([first.isBorrowing, server.listening]).toEqual([false, true]);
});

it("the main process listens on the same port again if all workers that had its socket die", async () => {
  const { first, second, dispatcher, port, made, flood } = await stage();
  flood(50);
  for (const worker of [first, second]) Object.assign(worker, { isServing: false, hasEnded: true });
  dispatcher.workersChanged();
  await eventually(() => expect(made.map((server) => server.address())).toMatchObject([{ port }]));
});
