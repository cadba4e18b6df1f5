"""Writes parties and products, or reads them."""

import sys

from proteus import Model, config

config.set_trytond("shop")
Party, Category, Template = map(Model.get, ["party.party", "party.category", "product.template"])


def create(model, **values):
    record = Model.get(model)(**values)
    record.save()
    return record


def names(model, *domain):
    return [record.name for record in model.find(list(domain), order=[("name", "ASC")])]


if sys.argv[1] == "write":
    euro = create("currency.currency", name="Euro", code="EUR", symbol="€")
    company = create("company.company", party=create("party.party", name="Shed"), currency=euro)
    retail = create("party.category", name="Retail", parent=create("party.category", name="Customers"))
    for name in ("Ann Müller", "Bob", "Cy"):
        party = Party(name=name)
        party.categories.append(Category(retail.id))
        party.addresses.new(city="Liège")
        party.contact_mechanisms.new(type="other", value=f"desk of {name}")
        party.save()
    party.delete()
    create("company.employee", party=Party.find([("name", "=", "Bob")])[0], company=company)
    (unit,) = Model.get("product.uom").find([("name", "=", "Unit")])
    spade = create("product.template", name="Spade", default_uom=unit)
    spade.duplicate({"name": "Rake"})
else:
    (customers,) = Category.find([("name", "=", "Customers")])
    assert names(Party, ("categories", "child_of", [customers.id], "parent")) == ["Ann Müller", "Bob"]
    assert names(Party, ("rec_name", "ilike", "%MüLL%")) == ["Ann Müller"]
    assert names(Party, ("addresses.city", "=", "Liège")) == ["Ann Müller", "Bob"]
    assert sorted(party.code for party in Party.find()) == ["1", "2", "3"]
    assert names(Template) == ["Rake", "Spade"]
    assert [employee.rec_name for employee in Model.get("company.employee").find()] == ["Bob"]
