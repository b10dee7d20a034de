/**
 * The Topics tab. It shows the live topic tree next to the pinned charts or the selected topic's page, or a
 * topic list that can be sorted by rate and size.
 */
import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { ChartRules } from "../alarms/chart-rules.tsx";
import { Board } from "../board/board.tsx";
import { RaisedAlarms } from "../board/raised-alarms.tsx";
import { mayManage } from "../permissions.ts";
import { hashOf, type Route } from "../route.ts";
import { Pins } from "../topic/pinning.tsx";
import { TopicPage } from "../topic/topic-page.tsx";
import { replaceHash, type ViewProps } from "../view.ts";
import { FirstSteps } from "./first-steps.tsx";
import { Toolbar } from "./toolbar.tsx";
import { TopicList } from "./topic-list.tsx";
import { isSideBySide, Tree } from "./tree.tsx";
import { topicCount } from "./tree-row.tsx";
import { useOutline } from "./use-outline.ts";
import type { TreePage } from "./use-tree.ts";

export function TopicsView(props: ViewProps): VNode {
  const { sort, topic } = props.route;
  if (sort !== undefined && topic === "") return <TopicList {...props} />;
  return (
    <Pins key={props.identity.user} identity={props.identity}>
      <ChartRules identity={props.identity}>
        <Explorer {...props} />
      </ChartRules>
    </Pins>
  );
}

function Explorer({ route, identity }: ViewProps): VNode {
  const { topic } = route;
  const outline = useOutline(topic, route.search.trim());
  const { page, failure, viewport } = outline;
  const isEmpty = page?.total === 0 && page.wanted.search === "";
  const addressOf = (name: string): string => hashOf("topics", { topic: name, search: route.search });
  const back = useRef<HTMLAnchorElement>(null);
  const hadTopic = useRef(topic !== "");
  // Move the focus when a topic is opened or closed. A phone shows either the tree or the topic page, and the
  // focus must not stay on the hidden one.
  useEffect(() => {
    if (hadTopic.current !== (topic !== "")) (topic === "" ? viewport.ref : back).current?.focus();
    hadTopic.current = topic !== "";
  }, [topic]);
  return (
    <div class={`explorer${topic === "" ? "" : " has-topic"}${isEmpty ? " is-empty" : ""}`}>
      <section class="tree-pane" aria-label="Topics">
        <Toolbar route={route} mayAct={mayManage(identity)}>
          <input
            type="search"
            aria-label="Search topics"
            placeholder="Search topics"
            autocapitalize="none"
            spellcheck={false}
            value={route.search}
            onInput={({ currentTarget }) =>
              replaceHash(hashOf("topics", { ...route, search: currentTarget.value }))
            }
            onKeyDown={(event) => {
              if (event.key !== "ArrowDown" && event.key !== "Enter") return;
              event.preventDefault();
              viewport.ref.current?.focus();
            }}
          />
        </Toolbar>
        <Tree outline={outline} topic={topic} onOpen={(name) => location.assign(addressOf(name))} />
        <p class="tree-foot">
          {failure === null ? <Summary page={page} route={route} /> : <span class="failure">{failure}</span>}
        </p>
      </section>
      <div class="topic-pane">
        {topic === "" ? (
          <>
            <RaisedAlarms identity={identity} />
            <Board route={route} identity={identity} rows={page !== null && isSideBySide() ? page.rows : []}>
              {page && <FirstSteps identity={identity} isEmpty={isEmpty} />}
            </Board>
          </>
        ) : (
          <>
            <a ref={back} class="back-to-tree" href={addressOf("")}>
              All topics
            </a>
            <TopicPage route={route} identity={identity} />
          </>
        )}
      </div>
    </div>
  );
}

function Summary({ page, route }: { readonly page: TreePage | null; readonly route: Route }): VNode {
  if (page === null) return <span>Loading…</span>;
  const { search } = page.wanted;
  const count = topicCount(page.topics);
  const found = page.topics === 0 ? "No topic matches" : `${count} found`;
  const isFilter = /(^|\/)[+#](\/|$)/.test(search);
  const link = isFilter ? "Follow this filter" : page.topics === 0 ? "Open it as a topic" : "";
  return (
    <>
      <span aria-live={search === "" ? "off" : "polite"}>{search === "" ? count : found}</span>
      {search === "" && <a href={hashOf("topics", { topic: "#" })}>All messages</a>}
      {search !== "" && link !== "" && (
        <a href={hashOf("topics", { topic: search, search: route.search })}>{link}</a>
      )}
    </>
  );
}
