/** Tests that giving up a shared subscription's backlog asks first, if that removes messages which nothing else keeps. */
import { expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { Fleet, GROUP } from "./fleet.ts";

const QUOTED = `'${GROUP}'`;
const asks = (fleet: Fleet, line: string, lost: string): Promise<void> =>
  expect(fleet.admin(line), line).rejects.toThrow(`remove ${lost}; add --yes`);

it("moving or removing a group needs --yes for messages that are past their retention", async () => {
  const fleet = await Fleet.start();
  await fleet.admin("retention set 'trucks/#' --last 1");
  await fleet.admin(`share add ${QUOTED}`);
  const { id } = await fleet.client().publish("trucks/a/fuel", "first");
  await fleet.publish(["a"], 5);
  await asks(fleet, `share seek ${QUOTED} latest`, "5 messages");
  await asks(fleet, `share seek ${QUOTED} ${id}`, "1 message");
  await asks(fleet, `share rm ${QUOTED}`, "5 messages");
  expect(await fleet.admin(`share seek ${QUOTED} earliest`)).toMatch(/^moved/);
  expect(await fleet.admin(`share rm ${QUOTED} --yes`)).toMatch(/^ended/);
});

it("removing the last worker's session or user counts the group's backlog, unless the group is permanent", async () => {
  const fleet = await Fleet.start();
  await fleet.admin("retention set 'trucks/#' --last 1");
  for (const id of ["one", "two"]) await fleet.offlineWorker(id);
  await fleet.publish(["a"], 4);
  await asks(fleet, "user rm worker", "3 messages");
  expect(await fleet.admin("sessions rm one")).toBe("forgot one");
  await asks(fleet, "sessions rm two", "3 messages");
  await fleet.admin(`share add ${QUOTED}`);
  expect(await fleet.admin("sessions rm two")).toBe("forgot two");
  expect((await fleet.group())?.backlog).toBe(4);
});

it("forgetting an ended group counts the dead letters that are kept only for it", async () => {
  const fleet = await Fleet.start();
  await fleet.admin("retention set '$dead/#' --last 1");
  await fleet.admin(`share add ${QUOTED}`);
  await fleet.worker("w", { react: () => 0x99 });
  await fleet.publish(["a"], 3);
  await eventually(async () => expect((await fleet.group())?.dead).toBe(3));
  await fleet.admin("sessions rm w");
  expect(await fleet.admin(`share rm ${QUOTED}`)).toMatch(/^ended/);
  await asks(fleet, `share rm ${QUOTED}`, "2 messages");
});
