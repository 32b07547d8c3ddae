// Line charts of the recent history. The SVG stretches with its card, so the labels are HTML.

import { h } from './dom.js';
import { clock } from './format.js';
import { bind, card, empty, whenLoaded } from './widgets.js';

const [WIDTH, HEIGHT] = [600, 100];
/** The agent records a point every five seconds. A longer distance is a gap. */
const GAP_MS = 12_000;

/** Rounds up to a number whose half is round too. */
function axisMaximum(value) {
  if (!(value > 0)) return 1;
  const magnitude = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 6, 8, 10].find((step) => step * magnitude >= value) * magnitude;
}

/** Splits the points into runs without gaps, as `[time, value]` pairs. */
function runsOf(points, read) {
  const runs = [];
  points.forEach((point, index) => {
    if (read(point) == null) return;
    const previous = points[index - 1];
    if (!previous || read(previous) == null || point.time - previous.time > GAP_MS) runs.push([]);
    runs.at(-1).push([point.time, read(point)]);
  });
  return runs;
}

/** A card with a chart of `stats.history`. Each of `series` has a `label`, a `tone`, and `read`, which returns the value of a point. */
export function chartPanel(page, stats, { title, series, format }) {
  const body = h('div', { class: 'live' });
  let pointer = null;

  const render = ({ history }) => {
    if (history.length < 2) return empty('Collecting data', 'The chart starts after ten seconds. `odeon top` shows the current figures.');
    const [start, end] = [history[0].time, history.at(-1).time];
    const maximum = axisMaximum(Math.max(...series.flatMap(({ read }) => history.map((point) => read(point) ?? 0))));
    const x = (time) => ((WIDTH * (time - start)) / (end - start)).toFixed(1);
    const y = (value) => (HEIGHT * (1 - value / maximum)).toFixed(1);
    const distance = (point) => Math.abs(point.time - start - (pointer ?? 1) * (end - start));
    const shown = history.reduce((best, point) => (distance(point) < distance(best) ? point : best));
    const drawSeries = ({ read, tone }) => h('g', { class: tone }, runsOf(history, read).map((run) => {
      // `h0` makes a single point visible.
      const line = `M${run.map(([time, value]) => `${x(time)} ${y(value)}`).join('L')}h0`;
      return [h('path', { class: 'area', d: `${line}V${HEIGHT}H${x(run[0][0])}z` }), h('path', { class: 'line', d: line })];
    }));
    const plot = { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img' };
    return h('div', { class: 'chart' },
      h('div', { class: 'readout' },
        series.map(({ label, tone, read }) => h('span', null, h('strong', null, format(read(shown))),
          label && [h('i', { class: `key ${tone}` }), label])),
        pointer !== null && h('time', null, clock(shown.time))),
      h('div', { class: 'y-axis' }, [maximum, maximum / 2, 0].map((value) => h('span', null, value ? format(value) : '0'))),
      h('svg', { ...plot, 'aria-label': `${title} since ${clock(start)}`, onpointermove: movePointer, onpointerleave: movePointer },
        h('path', { class: 'grid', d: [0, HEIGHT / 2, HEIGHT].map((level) => `M0 ${level}H${WIDTH}`).join('') }),
        series.map(drawSeries),
        pointer !== null && h('line', { class: 'cursor', x1: x(shown.time), x2: x(shown.time), y1: 0, y2: HEIGHT })),
      h('div', { class: 'x-axis' }, h('span', null, clock(start)), h('span', null, clock(end))));
  };

  function movePointer(event) {
    const box = event.currentTarget.getBoundingClientRect();
    pointer = event.type === 'pointerleave' ? null : (event.clientX - box.left) / box.width;
    redraw();
  }

  const redraw = bind(page, body, [stats], () => whenLoaded(stats, render));
  return card({ title }, body);
}
