/** The cluster's problems, each with its cause and its remedy. */
import type { VNode } from "preact";
import { writeName } from "../clients/api.ts";
import { Name } from "../name.tsx";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";
import type { Problem } from "./use-report.ts";

/**
 * The number of problems that are always visible. The rest are collapsed, so that they do not push the charts
 * down.
 */
const OPEN_MAX = 5;

export const countOfProblems = (count: number): string => (count === 1 ? "1 problem" : `${count} problems`);

/**
 * Matches the kinds of cluster health problem that concern one consumer or shared subscription. The dashboard
 * links such a problem to its page. `OF_CLIENT` does the same for clients.
 */
const OF_CONSUMER =
  /^(?:bridge_down|endpoint_down|dead_letters|refused_publishes|slow_consumer|consumer_.*|slow_share|share_.*)$/;
const OF_CLIENT = /^(?:flooding_client|slow_client|shared_client_id)$/;

function pageOf({ kind, subject, edge, node }: Problem): string | undefined {
  if (kind === "invalid_payloads") return hashOf("schemas");
  if (OF_CONSUMER.test(kind) && subject !== "") return hashOf("work", { consumer: subject });
  if (!OF_CLIENT.test(kind) || edge === undefined) return undefined;
  return hashOf("clients", { client: writeName({ id: subject, edge, node }) });
}

export function Problems({ problems }: { readonly problems: readonly Problem[] }): VNode {
  const count = problems.length;
  const items = problems.map((problem) => (
    <Item key={`${problem.kind} ${problem.node} ${problem.subject}`} {...problem} />
  ));
  return (
    <section class="problems" data-severity={problems[0]?.severity} aria-labelledby="problems">
      <h2 id="problems" aria-live="polite">
        {count === 0 ? "Nothing needs attention" : countOfProblems(count)}
      </h2>
      {count > 0 && <ol>{items.slice(0, OPEN_MAX)}</ol>}
      {count > OPEN_MAX && (
        <details>
          <summary>{count - OPEN_MAX} more</summary>
          <ol>{items.slice(OPEN_MAX)}</ol>
        </details>
      )}
    </section>
  );
}

/**
 * Renders a problem's text, formatting the commands and flags between backticks as code. Drops a final full
 * stop after code, because it could wrap onto a line of its own.
 */
export function Sentence({ text }: { readonly text: string }): VNode {
  const parts = text
    .replace(/`\.$/, "`")
    .split(/`([^`]*)`/)
    .map((part, at) => <Words key={at} text={part} />);
  return <>{parts.map((part, at) => (at % 2 === 0 ? part : <code key={at}>{part}</code>))}</>;
}

/**
 * Matches the words in a problem description that must not be split across lines:
 * - CLI flags, such as `--url`.
 * - Names with 28 or more letters and digits in a row. These do not fit a phone's screen, and are shortened
 *   instead.
 */
const UNBROKEN = /(?<!\S)(--[a-z-]+|(?=\S*[\p{L}\p{N}]{28})\S+)/u;

/**
 * Renders part of a cluster problem's description without awkward line breaks. A CLI flag such as `--url` is
 * never split across lines. A name that is too long for one line is truncated.
 */
function Words({ text }: { readonly text: string }): VNode {
  const parts = text.split(UNBROKEN).map((part, at) => {
    if (at % 2 === 0) return <Prose key={at} text={part} />;
    return (
      <span key={at} class="unbroken">
        {part.startsWith("--") ? part : <Name text={part} />}
      </span>
    );
  });
  return <>{parts}</>;
}

function Item(problem: Problem): VNode {
  const { severity, subject, cause, remedy, topics } = problem;
  const href = pageOf(problem);
  return (
    <li>
      <span class={severity === "critical" ? "badge failure" : "badge warning"}>{severity}</span>
      <div>
        <p>
          <Sentence text={cause} />
        </p>
        {topics.map((topic) => (
          <Name key={topic} text={topic} href={hashOf("topics", { topic })} />
        ))}
        <p class="hint">
          <Sentence text={remedy} />
        </p>
      </div>
      {href !== undefined && (
        <a href={href} aria-label={`Show ${subject}`}>
          Show
        </a>
      )}
    </li>
  );
}
