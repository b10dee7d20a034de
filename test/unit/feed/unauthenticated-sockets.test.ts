import { once } from "node:events";
import { Socket } from "node:net";
import { expect, it } from "vitest";
import { UnauthenticatedSockets } from "../../../src/replica/feed/net/unauthenticated-sockets.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function roomOfTwo() {
  const clock = new ManualClock();
  const room = new UnauthenticatedSockets(clock, { socketsMax: 2, waitMsMax: 100 });
  const sockets: Socket[] = [];
  const arrive = () => {
    const socket = new Socket();
    sockets.push(socket);
    return { socket, leave: room.enter(socket) };
  };
  return { clock, room, arrive, destroyed: () => sockets.map(({ destroyed }) => destroyed) };
}

it("at the limit on unauthenticated sockets, the oldest is destroyed for a new one", () => {
  const { arrive, destroyed } = roomOfTwo();
  for (let nth = 0; nth < 3; nth += 1) arrive();
  expect(destroyed()).toEqual([true, false, false]);
});

it("a socket that authenticates or closes frees its slot", async () => {
  const { arrive, destroyed } = roomOfTwo();
  arrive();
  arrive().leave();
  await once(arrive().socket.destroy(), "close");
  arrive();
  expect(destroyed()).toEqual([false, false, true, false]);
});

it("the timeout and close() destroy only the sockets that are still unauthenticated", () => {
  const { clock, room, arrive, destroyed } = roomOfTwo();
  arrive().leave();
  arrive();
  clock.advance(100);
  expect(destroyed()).toEqual([false, true]);
  arrive();
  room.close();
  expect(destroyed()).toEqual([false, true, true]);
});
