"""Runs 25 trials, or checks the study."""

import os
import sys

import optuna

optuna.logging.set_verbosity(optuna.logging.WARNING)


def bowl(t):
    x, k = t.suggest_float("x", -5, 5), t.suggest_categorical("k", ["a", "b"])
    t.set_user_attr("seen", {"x": x})
    t.report(x, 0)
    t.report(float("inf"), 1)
    return (x - 2) ** 2 + (k == "b")


storage = optuna.storages.RDBStorage(os.environ["SQLALCHEMY_URL"], heartbeat_interval=1, grace_period=120)
study = optuna.load_study(study_name="bowl", storage=storage)
if len(sys.argv) == 1:
    study.optimize(bowl, n_trials=25)
else:
    numbers = sorted(t.number for t in study.trials)
    assert numbers == list(range(75)), numbers
    assert all(t.state.name == "COMPLETE" for t in study.trials)
    assert study.best_value == min(t.value for t in study.trials)
    optuna.copy_study(from_study_name="bowl", from_storage=storage, to_storage=storage, to_study_name="copy")
    optuna.delete_study(study_name="copy", storage=storage)
