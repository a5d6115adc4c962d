"""The data of the OpenStack releases."""

from datetime import UTC, datetime

import pytest

from bob import releases
from bob.cloud.upgrade import advice
from bob.errors import UsageError
from bob.images.recipes import Recipes
from bob.services.catalogue import Settings, own_catalogue, render
from bob.services.release import ReleaseRecord

ALL = [*releases.known().values()]
NOW = datetime(2027, 1, 1, tzinfo=UTC)


def test_a_release_is_found_by_name_or_version():
    assert releases.named("Epoxy") == releases.named("2025.1") == releases.latest()
    with pytest.raises(UsageError, match="icehouse"):
        releases.named("icehouse")


def test_all_releases_give_templates_the_same_keys_and_have_their_own_tag():
    assert len({frozenset(each.jobs) for each in ALL}) == 1
    assert len({each.debian for each in ALL}) == len(ALL)


@pytest.mark.parametrize("release", ALL, ids=lambda each: each.name)
def test_a_release_has_all_recipes_and_jobs(release):
    recipes, catalogue = Recipes(release=release.name), own_catalogue()
    assert {recipes.chain(name)[0].debian for name in recipes.names()} == {release.debian}
    assert {*release.recipes} <= {*recipes.names()}
    for service in map(catalogue.service, catalogue.names()):
        counted = service.model_copy(update={"count": 1})
        assert render(catalogue, counted, "a:1", Settings(release=release.name))


@pytest.mark.parametrize("release", ALL[:-1], ids=lambda each: each.name)
def test_an_older_release_can_migrate_every_service(release):
    recipes, catalogue = Recipes(release=release.name), own_catalogue()
    assert releases.named(release.upgrade.to).version > release.version
    migrated = {name for name in catalogue.names() if catalogue.service(name).upgrade}
    migrated.discard("octavia")  # `bob deploy` refuses it on Zed
    for version in release.upgrade.through:
        chain = recipes.chain(releases.migration_recipe(version))
        assert migrated <= {user for recipe in chain for user in recipe.users}


@pytest.mark.parametrize(
    ("name", "days", "told"),
    [
        ("epoxy", 59, []),
        ("epoxy", 61, ["are 61 days old"]),
        ("zed", None, ["end of life on 2024-04-30", "of unknown age"]),
        ("of-a-newer-bob", None, []),
    ],
)
def test_doctor_notes_an_ended_release_and_old_images(name, days, told):
    built = NOW.timestamp() - days * 86400 if days else None
    found = [*advice.decide(ReleaseRecord(name=name, built=built), NOW)]
    assert all(text in each.what for text, each in zip(told, found, strict=True))
