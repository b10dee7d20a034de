import { describe, expect, it } from "vitest";
import {
  complaintsAbout,
  type Diagnosis,
  doctorComplaint,
  metricComplaint,
  type Problem,
} from "../../load/campaigns/health/diagnosis.ts";

const hung: Problem = {
  kind: "disk_hung",
  severity: "critical",
  node: "2",
  subject: "",
  cause: "The disk of node 2 hangs.",
  remedy: "Check the disk.",
};
const right = { problems: [hung], failures: 0 };
const expected = { kinds: ["disk_hung"], about: [2], isCritical: true, never: ["member_down"], failures: 0 };
const members = (...diagnoses: Diagnosis[]) => new Map(diagnoses.map((it, index) => [index + 1, it]));

describe("the health campaign's comparison of diagnoses", () => {
  it("passes when every member reports the fault", () => {
    expect(complaintsAbout(members(right, right), expected)).toEqual([]);
  });

  it.each<[string, Diagnosis, string]>([
    ["lists nothing", { problems: [], failures: 0 }, "expected a critical disk_hung for 2"],
    ["blames another node", { ...right, problems: [{ ...hung, node: "3" }] }, "disk_hung for 2"],
    ["only warns", { ...right, problems: [{ ...hung, severity: "warning" }] }, "a critical"],
    ["adds a wrong kind", { ...right, problems: [hung, { ...hung, kind: "member_down" }] }, "no member_down"],
    ["adds another problem", { ...right, problems: [hung, { ...hung, kind: "cut_off" }] }, "disagree"],
    ["counts the hung member", { ...right, failures: 1 }, "a tolerance of 0"],
    ["does not respond", { error: "timeout" }, "an overview"],
    ["is still starting", { starting: "replaying the log" }, "an overview"],
  ])("reports a member that %s", (_, wrong, text) => {
    expect(complaintsAbout(members(right, wrong), expected)).toEqual([expect.stringContaining(text)]);
  });

  it("reports a problem that is still listed after the repair", () => {
    expect(complaintsAbout(members(right), { kinds: [] })).toEqual([expect.stringContaining("no problem")]);
  });

  it("reports a metric that lacks a current problem, or still shows a resolved one", () => {
    const scrape = (value: number) => `jangada_problems{kind="disk_hung",severity="critical"} ${value}\n`;
    expect(metricComplaint(scrape(1), [hung])).toBeNull();
    expect(metricComplaint(scrape(0), [])).toBeNull();
    expect(metricComplaint(scrape(0), [hung])).toContain("has nothing");
    expect(metricComplaint(scrape(1), [])).toContain("has disk_hung critical");
  });

  it("reports a doctor command that exits with 0 for a critical problem, or omits the problem", () => {
    expect(doctorComplaint(1, `bad ${hung.cause} ${hung.remedy}`, right)).toBeNull();
    expect(doctorComplaint(0, `hm  ${hung.cause} ${hung.remedy}`, right)).toContain("exits with 0");
    expect(doctorComplaint(1, "bad something else", right)).toContain("does not print disk_hung");
  });
});
