"""A web service that takes orders, and leaves their invoices to runner.py. See docs/guide/application.md."""

from contextlib import asynccontextmanager

import sqlalchemy as sa
from database import Invoice, Job, Order, Session, engine, migrate
from fastapi import FastAPI, HTTPException


@asynccontextmanager
async def lifespan(app: FastAPI):
    migrate()
    yield
    engine.dispose()  # After SIGTERM, uvicorn ends the process without running its exit handlers.


app = FastAPI(lifespan=lifespan)


@app.post("/orders")
def place_order(item: str):
    with Session.begin() as session:
        session.add(order := Order(item=item))
        session.flush()
        session.add(Job(order_id=order.id))
        session.execute(sa.text("NOTIFY jobs"))
        return {"id": order.id}


@app.get("/orders/{order_id}")
def show_order(order_id: int):
    with Session() as session:
        if (order := session.get(Order, order_id)) is None:
            raise HTTPException(404)
        return {"item": order.item, "invoice": session.scalar(sa.select(Invoice.id).filter_by(order_id=order_id))}


@app.get("/ready")
def ready():
    """For the load balancer. Reading a replicated table needs a quorum."""
    with Session() as session:
        session.execute(sa.select(Order.id).limit(1))
    return "ready"
