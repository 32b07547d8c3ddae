// Labels for the codes of the bundled survey. Any other question or value is shown as it is.

const codes = (labels, first = 0) => new Map(labels.map((label, index) => [String(first + index), label]));
const SCALE = codes(["Extremely liberal", "Liberal", "Slightly liberal", "Moderate", "Slightly conservative", "Conservative", "Extremely conservative"], 1);

const QUESTIONS = new Map([
  ["vote", ["Who will you vote for in 1996?", codes(["Clinton", "Dole"])]],
  ["PID", ["Which party do you identify with?", codes(["Strong Democrat", "Weak Democrat", "Leaning Democrat", "Independent", "Leaning Republican", "Weak Republican", "Strong Republican"])]],
  ["TVnews", ["On how many days a week do you watch TV news?", codes(["0", "1", "2", "3", "4", "5", "6", "7"])]],
  ["selfLR", ["Where do you place yourself?", SCALE]],
  ["ClinLR", ["Where do you place Clinton?", SCALE]],
  ["DoleLR", ["Where do you place Dole?", SCALE]],
]);

// Each group is its label and the value that the form sends. In a numeric demographic, that is the group's lowest value.
const same = (labels) => labels.map((label) => [label, label]);
export const DEMOGRAPHICS = new Map([
  ["age", { title: "Age", groups: same([1, 2, 3, 4, 5, 6, 7, 8, 9].map((decade) => `${decade}0-${decade}9`)) }],
  ["region", { title: "Region", groups: same(["Northeast", "Midwest", "South", "West", "Outside the US"]) }],
  ["popul", { title: "Size of town", isNumeric: true, groups: [["Under 10,000", "0"], ["10,000+", "10"], ["100,000+", "100"], ["A million+", "1000"]] }],
  ["educ", { title: "Education", isNumeric: true, groups: [["No diploma", "1"], ["High school", "3"], ["Some college", "4"], ["College degree", "5"], ["Master's, PhD", "6"]] }],
  ["income", { title: "Household income", isNumeric: true, groups: [["Under $20,000", "1"], ["$20,000+", "12"], ["$40,000+", "17"], ["$75,000+", "22"]] }],
]);

/** Returns the wording of a question, and the labels of its answers. The demo appends a number to the name of a question. */
export function describe(question) {
  const [, name, part] = question.match(/^(.*?)(?: (\d+))?$/s);
  const [title, answers] = QUESTIONS.get(name) ?? [];
  return title ? { title: part ? `${title} (sample ${part})` : title, answers } : { title: question, answers: new Map() };
}

/** Returns the label of the group that a demographic's value belongs to. */
export function groupOf(demographic, value) {
  const { isNumeric, groups } = DEMOGRAPHICS.get(demographic) ?? {};
  return (isNumeric && groups.findLast(([, lowest]) => Number(value) >= Number(lowest))?.[0]) || value;
}
