/**
 * The page header, with the tabs, the cluster's status and the current user. On a phone, everything except
 * the main tabs collapses into a menu.
 */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Account } from "../login.tsx";
import { countOfProblems } from "../overview/problems.tsx";
import type { Problem, Report } from "../overview/use-report.ts";
import { mayChat, mayView } from "../permissions.ts";
import { hashOf, TITLES, VIEWS, type View } from "../route.ts";
import type { AuthenticationState } from "../use-authentication.ts";
import { Banner } from "./banner.tsx";
import { leaderOf } from "./members.ts";

/** The number of tabs that fit a phone's header. If a user has more, those of `IN_MENU` move into the menu. */
const PHONE_TABS_MAX = 5;
const IN_MENU: readonly View[] = ["schemas", "work", "access"];

const tabsOf = (identity: Identity): readonly View[] => VIEWS.filter((view) => mayView(identity, view));
const menuTabsOf = (identity: Identity | null): readonly View[] =>
  identity !== null && tabsOf(identity).length > PHONE_TABS_MAX ? IN_MENU : [];

interface HeaderProps {
  readonly auth: AuthenticationState;
  readonly view: View;
  /** The cluster overview, or `null` if it has not loaded, is outdated, or the user may not see it. */
  readonly report: Report | null;
}

export function Header({
  auth,
  view,
  report,
  outdated,
}: HeaderProps & { readonly outdated: string | null }): VNode {
  const identity = auth.showsForm ? null : auth.identity;
  return (
    <header class="top">
      <h1>
        <svg viewBox="0 0 16 16" aria-hidden="true">
          <path class="sail" d="M8 1v9H2zM9 4v6h4z" />
          <path class="raft" d="M1 12h14l-2 2H3z" />
        </svg>
        Jangada
      </h1>
      {identity !== null && (
        <>
          <Tabs identity={identity} current={view} problems={report?.problems ?? []} />
          <Menu auth={auth} view={view} report={report} />
          <Banner view={view} outdated={outdated} report={report} />
        </>
      )}
    </header>
  );
}

interface TabsProps {
  readonly identity: Identity;
  readonly current: View;
  readonly problems: readonly Problem[];
}

function Tabs({ identity, current, problems }: TabsProps): VNode {
  const words = countOfProblems(problems.length);
  return (
    <nav aria-label="Views">
      {tabsOf(identity).map((view) => (
        <a
          key={view}
          class={menuTabsOf(identity).includes(view) ? "wide-only" : undefined}
          href={hashOf(view)}
          aria-current={view === current ? "page" : undefined}
        >
          {TITLES[view]}
          {view === "cluster" && problems.length > 0 && (
            <span
              class="problem-count"
              data-severity={problems[0]?.severity}
              role="img"
              aria-label={words}
              title={words}
            >
              {problems.length}
            </span>
          )}
        </a>
      ))}
    </nav>
  );
}

function Menu({ auth, view, report }: HeaderProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  useEffect(() => setIsOpen(false), [view]);
  return (
    <>
      <button
        type="button"
        class="menu-button"
        aria-label="Menu"
        aria-expanded={isOpen}
        onClick={() => setIsOpen(!isOpen)}
      >
        <svg viewBox="0 0 16 16" aria-hidden="true">
          <path d="M2 3h12v1.5H2zM2 7.25h12v1.5H2zM2 11.5h12V13H2z" />
        </svg>
      </button>
      <div class="top-menu">
        {report !== null && <p>{describeNode(report)}</p>}
        <div class="elsewhere">
          {menuTabsOf(auth.identity).map((tab) => (
            <a
              key={tab}
              class="phone-only"
              href={hashOf(tab)}
              aria-current={tab === view ? "page" : undefined}
            >
              {TITLES[tab]}
            </a>
          ))}
          <a href="docs">API docs</a>
          {auth.identity !== null && mayChat(auth.identity) && <a href="chat">Chat</a>}
        </div>
        {auth.identity?.open && (
          <a class="badge" href={hashOf("access")}>
            open, no users
          </a>
        )}
        <Account auth={auth} />
      </div>
    </>
  );
}

/** Describes this node and its Raft role, for example "node 2 of 3, follows node 1". */
function describeNode({ nodeId, nodes }: Report): string {
  if (nodes.length === 1) return `node ${nodeId}, alone`;
  const leader = leaderOf({ nodeId, nodes });
  const role =
    leader === nodeId ? "leads" : leader === undefined ? "knows no leader" : `follows node ${leader}`;
  return `node ${nodeId} of ${nodes.length}, ${role}`;
}
