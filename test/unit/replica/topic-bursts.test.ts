/** Tests that the limit on topics also counts the topics that uncommitted commands will create. */
import { expect, it } from "vitest";
import { clientTopicOf } from "../../../src/base/topic-names/topic-name.ts";
import type { Reservation } from "../../../src/replica/admission/ledger.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { admissionOf } from "../../support/admission.ts";
import { Driver } from "../state-machine/driver.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { open } from "../state-machine/session-script.ts";
import { loginOf, withUsers } from "../state-machine/user-script.ts";

function limitedTo(topicsMax: number) {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
  return { driver, ...admissionOf(() => driver.machine, { topicsMax }) };
}

it("a burst of publishes creates topics only up to the topic limit, but may keep publishing to those topics", () => {
  const { admit } = limitedTo(2);
  expect([..."aabcabd"].filter((topic) => admit(publish(topic)).kind === "reserved")).toEqual([..."aabab"]);
});

it("two concurrent publishes to the same new topic count once towards the topic limit", () => {
  const { admit, driver } = limitedTo(2);
  admit(publish("a"));
  driver.apply(publish("a"));
  expect([admit(publish("b")).kind, admit(publish("c")).kind]).toEqual(["reserved", "failed"]);
});

it("a new topic stops counting towards the topic limit when every command that would create it has failed", () => {
  const { admit, ledger } = limitedTo(1);
  for (const reservation of [admit(publish("a")), admit(publish("a"))]) {
    expect(admit(publish("b"))).toMatchObject({ code: "too_many_topics" });
    ledger.releaseGrowth(reservation as Reservation);
  }
  expect(admit(publish("b")).kind).toBe("reserved");
});

it("the status topics of a burst of clients are limited separately from other topics", () => {
  const { admit, admission, driver } = limitedTo(2);
  driver.apply({ kind: "announce-clients", isOn: true });
  const announced = [..."abcd"].filter((id) => {
    const hasTopic = admission.allowsTopic(clientTopicOf(id), undefined);
    expect(admit(open(id, hasTopic ? {} : { withoutTopic: true })).kind).toBe("reserved");
    return hasTopic;
  });
  expect(announced).toEqual(["a", "b"]);
  expect(admit(publish("a")).kind).toBe("reserved");
});

it("two users' simultaneous bursts leave topic capacity for others", () => {
  const { machine } = withUsers();
  const { admit } = admissionOf(() => machine, { topicsMax: 1_000 });
  const admitted = ["ana", "bob"].map((user) => {
    const results = Array.from({ length: 1_000 }, (_, n) => admit(publish(`${user}/${n}`), loginOf(user)));
    return results.filter(({ kind }) => kind === "reserved").length;
  });
  expect(admitted).toEqual([900, 90]);
});
