// Shows one question. Every string from the server is set as text, because visitors write questions and answers.

import { DEMOGRAPHICS, describe, groupOf } from "./survey.js";

const COLORS = ["#2f6fde", "#e0533d", "#2a9d8f", "#e9a820", "#8e5bd6", "#d2589c", "#6b8e23", "#7a8594"];
const REFRESH_MS = 10_000;
const byId = (id) => document.getElementById(id);
const sum = (counts) => [...counts].reduce((total, count) => total + count, 0);

function element(tag, properties = {}, ...children) {
  const node = Object.assign(document.createElement(tag), properties);
  node.append(...children);
  return node;
}

/** Returns one row of a chart. Each part is a label, a count and a color. */
function row(label, parts, total, figure) {
  const segments = parts.filter(([, count]) => count > 0).map(([name, count, color]) => {
    const segment = element("span", { title: `${name}: ${count}` });
    Object.assign(segment.style, { width: `${(100 * count) / total}%`, background: color });
    return segment;
  });
  const bar = element("div", { className: "bar", role: "img", ariaLabel: segments.map(({ title }) => title).join(", ") }, ...segments);
  return [element("span", { className: "label", title: label }, label), bar, element("span", { className: "figure" }, figure)];
}

function breakdown(demographic, values, answers) {
  const groups = new Map((DEMOGRAPHICS.get(demographic)?.groups ?? []).map(([label]) => [label, new Map()]));
  for (const [value, counts] of Object.entries(values)) {
    const group = groups.get(groupOf(demographic, value)) ?? new Map();
    Object.entries(counts).forEach(([answer, count]) => group.set(answer, (group.get(answer) ?? 0) + count));
    groups.set(groupOf(demographic, value), group);
  }
  const rows = [...groups].filter(([, counts]) => counts.size > 0).flatMap(([label, counts]) => {
    const total = sum(counts.values());
    return row(label, answers.map(({ value, name, color }) => [name, counts.get(value) ?? 0, color]), total, total.toLocaleString());
  });
  const title = element("h3", {}, DEMOGRAPHICS.get(demographic)?.title ?? demographic);
  const chart = rows.length > 0 ? element("div", { className: "chart" }, ...rows) : element("p", {}, "No respondent has given this yet.");
  const card = element("section", { className: "card" }, title, chart);
  card.dataset.demographic = demographic;
  return card;
}

function show(tally, labels) {
  const counts = new Map(Object.entries(tally.answers));
  const answers = [...new Set([...labels.keys(), ...counts.keys()])].map((value, index) => ({
    value, name: labels.get(value) ?? value, color: COLORS[index % COLORS.length], count: counts.get(value) ?? 0,
  }));
  byId("total").textContent = `${tally.total.toLocaleString("en")} ${tally.total === 1 ? "response" : "responses"}`;
  const figure = (count) => `${count.toLocaleString("en")} · ${Math.round((100 * count) / (tally.total || 1))} %`;
  byId("overall").replaceChildren(...answers.flatMap(({ name, count, color }) => row(name, [[name, count, color]], tally.total, figure(count))));
  const by = new Map([...[...DEMOGRAPHICS.keys()].map((name) => [name, {}]), ...Object.entries(tally.by)]);
  byId("breakdowns").replaceChildren(...[...by].map(([name, values]) => breakdown(name, values, answers)));
  // Choices are only added, so that an update does not clear the visitor's selection.
  const offered = new Set([...byId("answers").querySelectorAll("input")].map((input) => input.value));
  for (const { value, name } of answers.filter(({ value }) => !offered.has(value))) {
    byId("answers").append(element("label", {}, element("input", { type: "radio", name: "answer", value }), name));
  }
}

/** Returns a function that fetches and shows the tally. Calls during a fetch are combined into one more fetch. */
function refresher(question, labels) {
  let [isFetching, isStale] = [false, false];
  return async () => {
    isStale = true;
    while (isStale && !isFetching) {
      [isFetching, isStale] = [true, false];
      const response = await fetch(`analytics/${encodeURIComponent(question)}`).catch(() => null);
      const tally = response?.status === 404 ? { total: 0, answers: {}, by: {} } : response?.ok && await response.json().catch(() => null);
      if (tally) show(tally, labels);
      isFetching = false;
    }
  };
}

async function vote(question, form) {
  const fields = new FormData(form);
  const answer = fields.get("other").trim() || fields.get("answer");
  if (!answer) return "Choose an answer first.";
  const respondent = Object.fromEntries([...DEMOGRAPHICS.keys()].map((name) => [name, fields.get(name)]).filter(([, value]) => value));
  const response = await fetch("response", { method: "POST", body: JSON.stringify({ question, answer, respondent }) }).catch(() => null);
  if (response?.ok) return "Your vote was counted.";
  const error = (await response?.json().catch(() => null))?.error ?? { message: "the server did not respond", may_have_run: true };
  return `${error.may_have_run ? "Your vote may not have been counted" : "Your vote was not counted"}: ${error.message}`;
}

function open(question) {
  const { title, answers } = describe(question);
  document.title = byId("title").textContent = title;
  document.querySelector("main").hidden = false;
  byId("other").hidden = answers.size > 0;
  for (const [name, { title, groups }] of DEMOGRAPHICS) {
    const options = [["", ""], ...groups].map(([label, value]) => element("option", { value }, label));
    byId("about").append(element("label", {}, title, element("select", { name }, ...options)));
  }
  const refresh = refresher(question, answers);
  const changes = new EventSource(`changes/${encodeURIComponent(question)}`);
  const setLive = (isLive) => Object.assign(byId("live"), { className: isLive ? "on" : "", textContent: isLive ? "live" : "reconnecting" });
  changes.onopen = () => (setLive(true), refresh());
  changes.onerror = () => setLive(false);
  changes.onmessage = refresh;
  setInterval(refresh, REFRESH_MS);
  byId("vote").onsubmit = async (event) => {
    event.preventDefault();
    event.submitter.disabled = true;
    byId("outcome").textContent = await vote(question, event.target);
    event.submitter.disabled = false;
  };
}

const known = await fetch("questions").then((response) => (response.ok ? response.json() : []), () => []);
byId("questions").append(...known.map((question) => element("option", { value: question }, describe(question).title)));
const question = new URLSearchParams(location.search).get("q")?.trim() || (known.includes("vote") ? "vote" : known[0]);
if (question) open(question);
