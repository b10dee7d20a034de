/** Describes a topic's retention in words: its limits, and where they were configured. */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../common/format.ts";
import type { RetentionInForce } from "../../js/src/wire.ts";
import { DAY_MS } from "./periods.ts";
import { hashOf } from "./route.ts";

/** Formats a retention age, in years if it is a whole number of them with or without leap days. */
function formatAge(ageMs: number): string {
  const days = ageMs / DAY_MS;
  const years = Math.floor(days / 365);
  if (years === 0 || days > Math.ceil(365.25 * years)) return formatSpan(ageMs);
  return years === 1 ? "1 year" : `${years} years`;
}

export function describeRetention({ ageMs, last }: Pick<RetentionInForce, "ageMs" | "last">): string {
  const limits = [ageMs !== null && formatAge(ageMs), last !== null && `the last ${formatNumber(last)}`];
  return limits.filter(Boolean).join(", ") || "forever";
}

/** Describes a topic's retention limits: age, message count, and the topic's own size limit if it has one. */
export function limitsOf(retention: RetentionInForce): string {
  return describeRetention(retention) + (retention.bytes === null ? "" : `, ${formatBytes(retention.bytes)}`);
}

export function RetentionLine(retention: RetentionInForce): VNode {
  const { ageFrom, bytes, rule, nodeBytes, refusing } = retention;
  const named = rule && (
    <>
      the rule{" "}
      <a href={hashOf("topics", { search: rule.filter })}>
        <bdi>{rule.filter}</bdi>
      </a>
    </>
  );
  const source = { topic: "the topic's own setting", rule: named, node: "the node's default" }[ageFrom];
  const budget = rule?.bytes ?? null;
  return (
    <p class="hint retention">
      Retention: <strong>{limitsOf(retention)}</strong> by {source}
      {bytes !== null && ageFrom !== "topic" && " and the topic's own size"}, within the{" "}
      {formatBytes(budget ?? nodeBytes)} of{" "}
      {budget === null ? "the node" : ageFrom === "rule" ? "that rule" : named}.
      {refusing && <span class="failure"> That budget is full, so new messages are refused.</span>}
    </p>
  );
}
