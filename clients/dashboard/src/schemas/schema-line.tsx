/** Says on a topic's page which schema its payloads must match. */
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { hashOf } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import { readSchemas } from "./api.ts";

const POLL_INTERVAL_MS = 30_000;

export function SchemaLine({ topic }: { readonly topic: string }): VNode | null {
  const look = useCallback(() => readSchemas({ topic, consistency: "local" }), [topic]);
  const [applied] = usePolled(look, POLL_INTERVAL_MS).result ?? [];
  if (applied === undefined) return null;
  return (
    <p class="hint schema-line">
      Payloads must match the schema for{" "}
      <a href={hashOf("schemas")}>
        <bdi>{applied.filter}</bdi>
      </a>
      .
    </p>
  );
}
