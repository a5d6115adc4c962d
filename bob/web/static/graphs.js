// Draws the graphs of a page with uPlot.
"use strict";

const graphs = { charts: [], plots: [], path: "", fetched: 0 };

function amount(value, unit) {
  if (value == null) return "–";
  const power = unit.startsWith("B") && value >= 1024 ? Math.floor(Math.log2(value) / 10) : 0;
  return `${+(value / 1024 ** power).toPrecision(3)} ${["", "Ki", "Mi", "Gi", "Ti", "Pi"][power]}${unit}`;
}

const utc = (time, from, to) => new Date(time * 1000).toISOString().slice(from, to).replace("T", " ");

// A canvas does not know CSS variables.
function color(name) {
  const probe = document.body.appendChild(element("i"));
  probe.style.color = `var(--${name})`;
  const found = getComputedStyle(probe).color;
  probe.remove();
  return found;
}

function plot({ unit, times, series }, place) {
  const line = { stroke: color("line"), width: 1 };
  const font = `12px ${getComputedStyle(place).fontFamily}`;
  const part = times.at(-1) - times[0] > 2 * 86400 ? [0, 10] : [11, 16];
  const axis = { font, stroke: color("muted"), grid: line, ticks: { show: false } };
  const incrs = unit.startsWith("B") ? Array.from({ length: 60 }, (_, n) => 2 ** n) : undefined;
  const lines = Object.entries(series).map(([label, values], number) => ({
    label,
    width: 2,
    stroke: color(number ? "second" : "accent"),
    points: { show: values.filter((each) => each != null).length < 3 },
    value: (_, value, __, at) => amount(at == null ? values.findLast((v) => v != null) : value, unit),
  }));
  return new uPlot({
    width: place.clientWidth,
    height: 170,
    tzDate: (time) => uPlot.tzDate(new Date(time * 1000), "UTC"),
    series: [{ label: "UTC", value: (_, time) => (time ? utc(time, 5, 16) : "latest") }, ...lines],
    scales: { y: { range: (_, __, most) => [0, unit === "%" ? 100 : Math.max(1, most * 1.1)] } },
    axes: [
      { ...axis, space: 80, size: 30, values: (_, all) => all.map((time) => utc(time, ...part)) },
      { ...axis, ...(incrs && { incrs }), size: 70, values: (_, all) => all.map((v) => amount(v, unit)) },
    ],
  }, [times, ...Object.values(series)], place);
}

function draw() {
  if (!graphs.charts.length || !$(".charts")) return;
  const places = graphs.charts.map(() => element("div"));
  graphs.plots.forEach((each) => each.destroy());
  $(".charts").replaceChildren(...graphs.charts.map(({ title }, number) =>
    element("div", { className: "card" }, element("b", {}, title), places[number])));
  graphs.plots = graphs.charts.map((chart, number) => plot(chart, places[number]));
}

async function load() {
  const section = $("#graphs");
  if (!section || document.hidden) return;
  const path = `${section.dataset.graphs}&period=${$("select", section).value}`;
  if (path === graphs.path && Date.now() - graphs.fetched < 15_000) return;
  Object.assign(graphs, { path, fetched: Date.now() });
  const failed = (error) => ({ data: [], gaps: [{ reason: error.message }] });
  const { data, gaps } = await api("GET", path).catch(failed);
  if (path !== graphs.path) return;
  graphs.charts = data.filter((each) => each.times.length);
  const drawn = graphs.charts.length;
  const reason = gaps.at(-1)?.reason ?? (drawn ? "" : "nothing was measured in this period");
  const told = reason ? [notice(drawn ? "warn" : "plain", `${drawn ? "Stale" : "No graphs"}: ${reason}`)] : [];
  $(".preview", section).replaceChildren(...told);
  $(".charts").hidden = !drawn;
  draw();
}

load();
setInterval(load, 500);
addEventListener("resize", draw);
