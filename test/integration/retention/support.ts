/** Helpers that set retention rules, publish and read history over HTTP. */
import { expect } from "vitest";
import type { OverviewReport, RuleRow } from "../../../src/services/overview/base/report.ts";
import { eventually } from "../../support/eventually.ts";

/** Sets a rule. It retries, because a new cluster refuses rules until it has adopted the cluster version that has them. */
export async function putRule(url: string, filter: string, limits: object): Promise<void> {
  const request = {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(limits),
  };
  await eventually(async () => {
    const answer = await fetch(`${url}/retention?filter=${encodeURIComponent(filter)}`, request);
    expect(answer.ok, await answer.text()).toBe(true);
  });
}

/** Publishes, and returns "stored" or the error's status and code. It retries after an election, which a busy machine may cause. */
export async function publishTo(url: string, topic: string, body: string | Buffer): Promise<string> {
  const headers = { "idempotency-key": crypto.randomUUID() };
  let outcome = "";
  await eventually(async () => {
    const answer = await fetch(`${url}/topic/messages?topic=${topic}`, { method: "POST", body, headers });
    const { code } = (await answer.json()) as { code?: string };
    outcome = answer.ok ? "stored" : `${answer.status} ${code}`;
    expect(outcome).not.toMatch(/^50[34]/);
  });
  return outcome;
}

export async function payloadsOf(url: string, topic: string): Promise<string[]> {
  const answer = await fetch(`${url}/topic/messages?topic=${topic}&limit=1000`);
  const { messages = [] } = (await answer.json()) as { messages?: { payload: string }[] };
  return messages.map(({ payload }) => payload);
}

export async function overviewAt(url: string): Promise<OverviewReport> {
  return (await (await fetch(`${url}/overview`)).json()) as OverviewReport;
}

/** Returns the overview's retention rules by filter. */
export async function ruleRows(url: string): Promise<Record<string, RuleRow>> {
  return Object.fromEntries((await overviewAt(url)).retention?.map((row) => [row.filter, row]) ?? []);
}
