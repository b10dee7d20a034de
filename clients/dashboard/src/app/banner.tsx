/** The banner in the page header, which says that the page is outdated or that the cluster has a critical problem. */
import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { HOME } from "../api.ts";
import { Sentence } from "../overview/problems.tsx";
import type { Report } from "../overview/use-report.ts";
import { hashOf, type View } from "../route.ts";
import { otherMembers } from "./members.ts";

interface BannerProps {
  readonly view: View;
  /** Why the page is dimmed, or `null` if it is not. */
  readonly outdated: string | null;
  /** The current overview, or `null` if there is none. */
  readonly report: Report | null;
}

/** Mere warnings are not shown here, because they could keep the banner on screen for days. */
export function Banner({ view, outdated, report }: BannerProps): VNode {
  // The links are needed once the node no longer responds, so they come from its last overview.
  const last = useRef(report);
  last.current = report ?? last.current;
  const others = last.current === null ? [] : otherMembers(last.current, HOME);
  const worst = view === "cluster" ? undefined : report?.problems[0];
  const cause = worst?.severity === "critical" ? worst.cause : null;
  return (
    <p class="alarm" aria-live="polite">
      {outdated !== null ? (
        <span>
          This page may be out of date: {outdated}.{others.length > 0 && " Try another member:"}
          {others.map(({ id, url }, at) => (
            <span key={id}>
              {at === 0 ? " " : ", "}
              <a href={`${url}/${hashOf(view)}`} title={url}>
                node {id}
              </a>
            </span>
          ))}
        </span>
      ) : (
        cause !== null && (
          <span>
            <Sentence text={cause} />
          </span>
        )
      )}
      {cause !== null && <a href={hashOf("cluster")}>What to do</a>}
    </p>
  );
}
